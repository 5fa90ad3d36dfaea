package event

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"
)

const (
	// maxObject is the largest max_payload that NATS allows, in bytes. As JSON, a text can be six times as long as in its row.
	maxObject = 64 << 20
	// quotedAtOnce is about how many bytes of a text are encoded in one step.
	quotedAtOnce = 16 << 10
)

// object returns the columns of r as a JSON object, or why that is too large. It measures a large one first, and then allocates once.
func (b *Binding) object(ev *Event, r *reader) (value []byte, why string) {
	if slices.ContainsFunc(r.inputs, func(n int) bool { return len(ev.inputs[n].data) > quotedAtOnce }) {
		size := 0
		b.writeObject(ev, r, func(piece []byte) { size += len(piece) })
		if size > maxObject {
			return nil, fmt.Sprintf("the columns in %s have %d bytes as JSON: no NATS server accepts more than %d", r.key, size, maxObject)
		}
		ev.buf = slices.Grow(ev.buf, size+leastMemory) // with room for the key
	}
	start := len(ev.buf)
	b.writeObject(ev, r, func(piece []byte) { ev.buf = append(ev.buf, piece...) })
	return slices.Clip(ev.buf[start:]), ""
}

// writeObject passes the object to write in pieces. Values other than JSON, numbers and booleans become strings.
func (b *Binding) writeObject(ev *Event, r *reader, write func([]byte)) {
	before := []byte("{")
	for _, n := range r.inputs {
		oid := b.inputs[n].TypeOID
		write(before)
		writeQuoted([]byte(b.inputs[n].Name), write)
		write([]byte(":"))
		switch text := textOf(oid, ev.inputs[n].data); {
		case text == nil:
			write([]byte("null"))
		case oid == oidBool:
			write(strconv.AppendBool(nil, bytes.HasPrefix(text, []byte("t"))))
		case isJSON(oid), isNumber(oid) && json.Valid(text): // not NaN
			write(text)
		default:
			writeQuoted(text, write)
		}
		before[0] = ','
	}
	write([]byte("}"))
}

var quote = []byte(`"`)

// writeQuoted passes text to write as a JSON string, in pieces.
func writeQuoted(text []byte, write func([]byte)) {
	write(quote)
	for len(text) > 0 {
		end := min(len(text), quotedAtOnce)
		for end < min(len(text), quotedAtOnce+utf8.UTFMax-1) && !utf8.RuneStart(text[end]) {
			end++
		}
		quoted, _ := json.Marshal(string(text[:end])) // every string can be encoded
		write(quoted[1 : len(quoted)-1])
		text = text[end:]
	}
	write(quote)
}
