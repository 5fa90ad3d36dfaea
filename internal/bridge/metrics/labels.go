package metrics

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxLabel is the most bytes of a label's value that comes from users' data. Every name that NATS accepts fits.
const maxLabel = 255

// nameLabel returns the value of a label for the name of a stream or a consumer. Different names get different values.
func nameLabel(name string) string {
	if !utf8.ValidString(name) {
		name = strconv.Quote(name)
	}
	return shorten(name)
}

// typeLabel returns the value of the label event_type.
func typeLabel(name []byte) string { return shorten(strings.ToValidUTF8(string(name), "\uFFFD")) }

// shorten cuts valid UTF-8 to maxLabel bytes. A hash replaces the end, because two series with the same labels would fail the scrape.
func shorten(value string) string {
	if len(value) <= maxLabel {
		return value
	}
	sum := sha256.Sum256([]byte(value))
	end := fmt.Sprintf("…%x", sum[:8])
	return strings.ToValidUTF8(value[:maxLabel-len(end)], "") + end
}
