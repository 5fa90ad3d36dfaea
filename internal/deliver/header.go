package deliver

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// requestHeader returns an event's headers for HTTP. Those that a producer has named get a prefix, so that no server or proxy obeys them.
// Only the prefixed headers keep several values.
func requestHeader(e *receiver.Event) http.Header {
	header := make(http.Header, len(e.Header)+3)
	for _, name := range slices.Sorted(maps.Keys(e.Header)) {
		lower, field := strings.ToLower(name), encodeName(name)

		values := e.Header[name]
		switch {
		case len(values) == 0:
		case strings.HasPrefix(lower, "nats-"): // instructions to the server
		case lower == "ce-datacontenttype": // the HTTP binding of CloudEvents has only Content-Type
			if header.Get("Content-Type") == "" {
				header.Set("Content-Type", encodeMediaType(values[0]))
			}
		case strings.HasPrefix(lower, "ce-"):
			header.Set(field, percentEncode(values[len(values)-1], keptInCloudEvent))
		case lower == "content-type":
			header.Set(field, encodeMediaType(values[len(values)-1]))
		case strings.HasPrefix(lower, "tidegate-"), lower == "traceparent", lower == "tracestate":
			header.Set(field, encodeValue(values[len(values)-1]))
		default:
			if header.Values("Event-Header-"+field) != nil { // another name differs only in case
				field = escapeName(name)
			}
			for _, value := range values {
				header.Add("Event-Header-"+field, encodeValue(value))
			}
		}
	}

	header.Set("Nats-Msg-Id", encodeValue(e.ID))
	header.Set("Event-Subject", encodeValue(e.Subject))
	return header
}

// encodeName returns a name of letters, digits and hyphens, because nginx drops others. Different names stay different, apart from case.
// Between two letters or digits, a hyphen stays, an underscore becomes two hyphens, and a dot three. Other bytes are as in escapeName.
func encodeName(name string) string {
	var encoded strings.Builder
	for i := range len(name) {
		joins := i > 0 && i < len(name)-1 && isAlphanumeric(name[i-1]) && isAlphanumeric(name[i+1])
		hyphens := strings.IndexByte("-_.", name[i]) + 1
		switch {
		case isAlphanumeric(name[i]):
			encoded.WriteByte(name[i])
		case joins && hyphens > 0:
			encoded.WriteString("---"[:hyphens])
		default:
			encoded.WriteString(escapeName(name[i : i+1]))
		}
	}
	return encoded.String()
}

// escapeName writes each byte as four hyphens and two hexadecimal digits.
func escapeName(name string) string {
	var escaped strings.Builder
	for _, b := range []byte(name) {
		fmt.Fprintf(&escaped, "----%02X", b)
	}
	return escaped.String()
}

func isAlphanumeric(b byte) bool {
	return 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9'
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

// encodeMediaType is encodeValue, but keeps the plus of application/geo+json. Frameworks read that header without decoding it.
func encodeMediaType(value string) string { return strings.ReplaceAll(encodeValue(value), "%2B", "+") }

// keptInValue excludes the plus, which a decoder for forms would read as a space.
func keptInValue(b byte) bool { return b >= ' ' && b <= '~' && b != '%' && b != '+' }

func keptInCloudEvent(b byte) bool { return keptInValue(b) && b != ' ' && b != '"' }

func percentEncode(text string, kept func(byte) bool) string {
	var encoded strings.Builder
	encoded.Grow(len(text))
	for _, b := range []byte(text) {
		if kept(b) {
			encoded.WriteByte(b)
		} else {
			fmt.Fprintf(&encoded, "%%%02X", b)
		}
	}
	return encoded.String()
}
