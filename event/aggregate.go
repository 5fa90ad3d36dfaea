package event

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
)

// maxPlainAggregate is the length in bytes of the longest type and id together that a key holds as they are.
const maxPlainAggregate = 1024

// AggregateKey appends to dst a key that identifies an aggregate of a table. Rows with the same key must be published
// in order. Keys are copied often, so that of a long type or id holds only their digest.
func AggregateKey(dst []byte, table string, aggType, aggID []byte) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(dst, uint64(len(table)))
	dst = append(dst, table...)
	if len(aggType)+len(aggID) > maxPlainAggregate {
		plain := sha256.New()
		for _, part := range [...][]byte{dst[start:], binary.AppendUvarint(nil, uint64(len(aggType))), aggType, aggID} {
			plain.Write(part)
		}
		return plain.Sum(binary.AppendUvarint(dst, maxPlainAggregate+1)) // no plain key has a type of that length
	}
	dst = binary.AppendUvarint(dst, uint64(len(aggType)))
	dst = append(dst, aggType...)
	return append(dst, aggID...)
}

// AggregateDigest returns the SHA-256 of a key from AggregateKey, as if that held its type and id in full. Parked rows store it.
func AggregateDigest(key []byte) [sha256.Size]byte {
	table, n := binary.Uvarint(key)
	if n > 0 && table < uint64(len(key)-n) {
		rest := key[n+int(table):]
		if aggType, n := binary.Uvarint(rest); aggType > maxPlainAggregate && len(rest) == n+sha256.Size {
			return [sha256.Size]byte(rest[n:])
		}
	}
	return sha256.Sum256(key)
}

// composite returns the columns of r as PostgreSQL writes an array of texts, such as {acme,1}, or why one of them cannot be read.
func (r *reader) composite(ev *Event) (value []byte, why string) {
	room := 0
	for _, n := range r.inputs {
		if data := ev.inputs[n].data; len(data) > idleMemory { // growing would copy it several times
			room += len(data) + bytes.Count(data, []byte(`"`)) + bytes.Count(data, []byte(`\`)) + idleMemory
		}
	}
	buf, start := slices.Grow(ev.buf, room), len(ev.buf)
	buf = append(buf, '{')
	for _, n := range r.inputs {
		switch in := &ev.inputs[n]; {
		case in.unread != "":
			return nil, in.unread
		case in.data == nil:
			buf = append(buf, "NULL"...)
		default:
			buf = pgarray.AppendElement(buf, in.data)
		}
		buf = append(buf, ',')
	}
	buf[len(buf)-1] = '}'
	ev.buf = buf
	return slices.Clip(buf[start:]), ""
}
