package event

import "github.com/tidegate-cdc/tidegate/decoder"

// IsEmptyPayload reports whether a value is what applications leave of a payload that they take for published: NULL, an empty text or
// bytea, or JSON without content. A value that was not sent is not empty.
func IsEmptyPayload(v decoder.Value) bool {
	switch string(v.Data) {
	case "", `\x`, "null", "{}", "[]":
		return v.Kind != decoder.ValueUnchanged
	}
	return false
}
