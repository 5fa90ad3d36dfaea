package main

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/inbox"
)

// requestHeader returns an event's headers for HTTP. Those that a producer has named get a prefix, so that no server or proxy obeys them.
func requestHeader(e *inbox.Event) http.Header {
	header := http.Header{}
	for _, name := range slices.Sorted(maps.Keys(e.Header)) {
		lower, field := strings.ToLower(name), percentEncode(name, keptInName)
		for _, value := range e.Header[name] {
			switch {
			case strings.HasPrefix(lower, "nats-"): // instructions to the server
			case strings.HasPrefix(lower, "ce-"):
				header.Set(field, percentEncode(value, keptInCloudEvent))
			case strings.HasPrefix(lower, "tidegate-"), slices.Contains([]string{"content-type", "traceparent", "tracestate"}, lower):
				header.Set(field, encodeValue(value))
			default:
				header.Add("Event-Header-"+field, encodeValue(value))
			}
		}
	}
	header.Set("Nats-Msg-Id", encodeValue(e.ID))
	header.Set("Event-Subject", encodeValue(e.Subject))
	return header
}

// encodeValue returns ASCII from which percent-decoding restores value. HTTP would drop a space at either end.
func encodeValue(value string) string {
	value = percentEncode(value, keptInValue)
	if rest, found := strings.CutPrefix(value, " "); found {
		value = "%20" + rest
	}
	if rest, found := strings.CutSuffix(value, " "); found {
		value = rest + "%20"
	}
	return value
}

func keptInValue(b byte) bool { return b >= ' ' && b <= '~' && b != '%' }

func keptInCloudEvent(b byte) bool { return keptInValue(b) && b != ' ' && b != '"' }

func keptInName(b byte) bool {
	return strings.IndexByte("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.", b) >= 0
}

func percentEncode(text string, kept func(byte) bool) string {
	var encoded strings.Builder
	for _, b := range []byte(text) {
		if kept(b) {
			encoded.WriteByte(b)
		} else {
			fmt.Fprintf(&encoded, "%%%02X", b)
		}
	}
	return encoded.String()
}
