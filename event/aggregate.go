package event

import (
	"encoding/binary"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
)

// AggregateKey appends to dst a key that identifies an aggregate of a table. Rows with the same key must be published
// in order.
func AggregateKey(dst []byte, table string, aggType, aggID []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(table)))
	dst = append(dst, table...)
	dst = binary.AppendUvarint(dst, uint64(len(aggType)))
	dst = append(dst, aggType...)
	return append(dst, aggID...)
}

// composite returns the columns of r as PostgreSQL writes an array of texts, such as {acme,1}, or why one of them cannot be read.
func (r *reader) composite(ev *Event) (value []byte, why string) {
	buf, start := ev.buf, len(ev.buf)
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
