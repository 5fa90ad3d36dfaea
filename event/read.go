package event

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// inputValue is the value of an input in one row.
type inputValue struct {
	// data is nil for NULL. A bytea is decoded.
	data []byte
	// unread says why the value could not be read, or is "".
	unread string
	// notJSON says why the paths into the value cannot be read, or is "".
	notJSON string
}

// Column returns the value of a column in Table.Carried as text, or nil if it is NULL.
func (ev *Event) Column(name string) []byte {
	if i := slices.Index(ev.Table.Carried, name); i >= 0 {
		return ev.HeaderValue(len(ev.Table.Headers) + i)
	}
	return nil
}

// HeaderValue returns the value of Table.Headers[i], or nil if the header is left out.
func (ev *Event) HeaderValue(i int) []byte {
	if i >= len(ev.values) {
		return nil
	}
	return ev.values[i]
}

// target returns where a reader stores a part, or nil if the part cannot have one.
func (ev *Event) target(p part) *[]byte {
	switch p {
	case partAggregateType:
		return &ev.AggregateType
	case partAggregateID:
		return &ev.AggregateID
	case partEventType:
		return &ev.EventType
	case partVersion:
		return &ev.Version
	case partPayload:
		return &ev.Payload
	case partHeaders:
		return &ev.Headers
	case partTraceparent:
		return &ev.Traceparent
	}
	return nil
}

// fillFields runs all readers, after the plain columns were read, and returns the first error. ev.values[i] first holds the JSON at the
// path of reader i, which readInput puts there, and then that reader's result. An aggregate without a type is unknown, so its id is cleared
// too.
func (b *Binding) fillFields(ev *Event, row decoder.Tuple) (first *PoisonError) {
	if b.isPlain() {
		return nil
	}

	ev.aggregate = ev.AggregateID
	ev.values = slices.Grow(ev.values, len(b.readers))[:len(b.readers)]
	for i := range b.inputs {
		in := &b.inputs[i]
		v := b.readInput(ev, in, row[in.at])
		ev.inputs = append(ev.inputs, v)
		if v.unread != "" && first == nil {
			first = b.poison(ev, in.Name, v.unread)
		}
	}

	for i := range b.readers {
		r := &b.readers[i]
		value, why := b.read(ev, r, ev.values[i])
		if why != "" && first == nil {
			first = b.poison(ev, r.Column, r.describe(why))
		}
		ev.values[i] = value
		if target := ev.target(r.part); target != nil {
			*target = value
		}
		if r.part == partPayload {
			ev.PayloadNull = value == nil && why == ""
		}
	}

	if i := b.at[partAggregateID]; b.shares && i >= 0 && row[i].Kind == decoder.ValueNull {
		ev.AggregateID = ev.keep([]byte(sharedAggregate))
	}
	if ev.AggregateType == nil {
		ev.AggregateID = nil
	}
	return first
}

// readInput keeps a column's value, and puts the JSON at its paths into ev.values. The payload's column is not copied again, so fillPayload
// must have run.
func (b *Binding) readInput(ev *Event, in *input, value decoder.Value) (v inputValue) {
	switch {
	case value.Kind == decoder.ValueNull:
	case value.Kind != decoder.ValueText:
		v.unread = "the server did not send the value as text"
	case in.at == b.at[partPayload]:
		v.data = ev.Payload
	case in.TypeOID == oidBytea:
		v.data = ev.keepBytea(value.Data)
		if v.data == nil {
			v.unread = "not a valid bytea"
		}
	default:
		v.data = ev.keep(value.Data)
	}
	if in.paths == nil || len(v.data) == 0 { // an empty text has no members
		return v
	}
	if at, ok := in.paths.find(v.data, ev.values); !ok {
		v.notJSON = fmt.Sprintf("invalid JSON at byte %d", at+1)
	} else if in.TypeOID == oidBytea && !utf8.Valid(v.data) {
		v.notJSON = "invalid JSON: not UTF-8"
	}
	return v
}

// read returns the value of r, or why the row cannot be published. member is the JSON at its path. It is nil if r has no path, or the
// document lacks it. A nil value without a reason means NULL, or that a header is left out.
func (b *Binding) read(ev *Event, r *reader, member []byte) (value []byte, why string) {
	switch {
	case r.broken:
		return nil, r.key + " does not fit the table"
	case len(r.Columns) > 0 && r.part == partAggregateID:
		return r.composite(ev)
	case len(r.Columns) > 0:
		return b.object(ev, r)
	case r.Column == "":
		return r.fallback, ""
	}

	in := &ev.inputs[r.inputs[0]]
	if in.unread != "" {
		return nil, in.unread
	}
	value = in.data
	if r.Path != "" {
		if in.notJSON != "" {
			return nil, in.notJSON
		}
		value, why = r.decode(ev, member)
		if why != "" {
			return nil, why
		}
	}

	switch {
	case in.data == nil && b.nullIsShared(r):
		return ev.keep([]byte(sharedAggregate)), ""
	case in.data == nil, string(member) == "null":
		return r.without("must not be null", r.identifies())
	case value == nil:
		return r.without("the member is missing", r.identifies() || r.part == partPayload)
	}
	return r.cut(ev, value)
}

// nullIsShared reports whether NULL in the column of r puts the row into sharedAggregate.
func (b *Binding) nullIsShared(r *reader) bool {
	return r.Default == nil && r.part == partAggregateID && b.shares
}

// needsScalar reports whether the value must not be a JSON object or array.
func (r *reader) needsScalar() bool {
	return r.identifies() || r.part == partVersion || r.part == partTraceparent
}

// identifies reports whether every event needs the value.
func (r *reader) identifies() bool {
	return r.part == partAggregateType || r.part == partAggregateID || r.part == partEventType
}

// without returns what read does if a row has no value.
func (r *reader) without(reason string, required bool) (value []byte, why string) {
	if r.Default != nil || !required {
		return r.fallback, ""
	}
	return nil, reason + ": set a default in " + r.key
}

// decode returns the text of a string, and other JSON as it is. With decodeNone, a string stays JSON too. It leaves base64 to cut. For a
// payload that is a string and holds no JSON document, it sets ev.ContentType to text.
func (r *reader) decode(ev *Event, member []byte) (value []byte, why string) {
	if isContainer(member) && r.needsScalar() {
		return nil, "an object or array cannot be used in " + r.key
	}
	if r.Decode == decodeNone {
		return member, ""
	}
	if len(member) == 0 || member[0] != '"' {
		if r.Decode != "" && len(member) > 0 && string(member) != "null" {
			return nil, "not a string, but " + r.key + " has decode: base64"
		}
		return member, ""
	}
	value = unquote(member)
	hadEscapes := len(value) != len(member)-2
	if hadEscapes {
		// The text is in new memory. Size counts it only if it is in that of ev.
		value = ev.keep(value)
	}
	if r.part == partPayload && r.Decode == "" && !isDocument(value) {
		ev.ContentType = textType
	}
	return value, ""
}

func isContainer(doc []byte) bool { return len(doc) > 0 && (doc[0] == '{' || doc[0] == '[') }

// isDocument reports whether text is a JSON object or array.
func isDocument(text []byte) bool { return isContainer(bytes.TrimSpace(text)) && IsJSON(text) }

// cut applies Before or After, and then Decode.
func (r *reader) cut(ev *Event, text []byte) (value []byte, why string) {
	found := true
	if r.Before != "" {
		text, _, _ = bytes.Cut(text, []byte(r.Before))
	} else if r.After != "" {
		_, text, found = bytes.Cut(text, []byte(r.After))
	}
	if !found {
		return r.without(fmt.Sprintf("the separator %q is missing", r.After), r.identifies() || r.part == partPayload)
	}
	if r.Decode == decodeBase64 {
		return r.fromBase64(ev, text)
	}
	return slices.Clip(text), ""
}

// fromBase64 decodes a payload in the standard alphabet with padding. Line breaks are ignored, because PostgreSQL's encode writes them. If
// the result is a JSON object or array, it sets ev.ContentType to JSON.
func (r *reader) fromBase64(ev *Event, text []byte) (value []byte, why string) {
	value, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	if err != nil {
		return nil, err.Error() + ", but " + r.key + " has decode: base64"
	}
	if isDocument(value) && utf8.Valid(value) {
		ev.ContentType = jsonType
	}
	return ev.keep(value), ""
}

func (r *reader) describe(why string) string {
	if r.Path == "" {
		return why
	}
	return "path " + r.Path + ": " + why
}
