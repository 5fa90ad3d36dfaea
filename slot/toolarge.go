package slot

import (
	"encoding/binary"
	"fmt"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// TooLargeError describes a row above Config.MaxRow. Handle did not receive it. The stream can continue after it.
type TooLargeError struct {
	// Relation is nil if the server never described the table.
	Relation *decoder.Relation
	// Update is set for an UPDATE. No event is lost then, but the row's current content is unknown.
	Update bool
	// LSN is the position of the row in the WAL.
	LSN decoder.LSN
	// Commit is the LSN at which the commit record of the row's transaction begins.
	Commit decoder.LSN
	XID    uint32
	// Size is the length of the whole pgoutput message, in bytes.
	Size int
	// Max is Config.MaxRow.
	Max int
	// Prefix is a copy of the leading columns that lie entirely within the first 64 KiB.
	Prefix decoder.Tuple
}

func (e *TooLargeError) Error() string {
	table, id := "of an unknown table", ""
	if e.Relation != nil {
		table = "of " + e.Relation.Namespace + "." + e.Relation.Name
	}
	if v, ok := e.Column("id"); ok {
		id = fmt.Sprintf(" with id %.128q", v)
	}
	return fmt.Sprintf("read row %s%s at %s: %d bytes exceed max_row (%d)", table, id, e.LSN, e.Size, e.Max)
}

// Hint returns the fix.
func (e *TooLargeError) Hint() string {
	return fmt.Sprintf("raise publish.max_row above %d, or store the payload elsewhere; until then no later row is confirmed", e.Size)
}

// Column returns the text of a column. The result is false if the column is NULL or not in Prefix.
func (e *TooLargeError) Column(name string) ([]byte, bool) {
	if e.Relation == nil {
		return nil, false
	}
	for i, col := range e.Relation.Columns {
		if i < len(e.Prefix) && col.Name == name && e.Prefix[i].Data != nil {
			return e.Prefix[i].Data, true
		}
	}
	return nil, false
}

// Values returns a value for each column. Those that were not read have decoder.ValueUnchanged. As NULL, they would get a default
// value, or make a filter exclude the row.
func (e *TooLargeError) Values() decoder.Tuple {
	values := make(decoder.Tuple, len(e.Relation.Columns))
	for i := copy(values, e.Prefix); i < len(values); i++ {
		values[i].Kind = decoder.ValueUnchanged
	}
	return values
}

// insertHeader is the length of what precedes the columns of an Insert: 'I', the relation's OID, 'N', the number of columns.
const insertHeader = 1 + 4 + 1 + 2

// insertPrefix returns the relation's OID and the complete leading columns of a truncated Insert. An Update or Delete begins in the same
// way, but its first row may be the old one. oid is 0 if data is too short.
func insertPrefix(data []byte) (oid uint32, row decoder.Tuple) {
	if len(data) < insertHeader {
		return 0, nil
	}
	oid = binary.BigEndian.Uint32(data[1:])
	columns := int(binary.BigEndian.Uint16(data[6:]))
	data = data[insertHeader:]
	for range columns {
		v, size, ok := leadingValue(data)
		if !ok {
			break
		}
		row = append(row, v)
		data = data[size:]
	}
	return oid, row
}

// leadingValue returns a copy of the column value at the start of data. ok is false if the value is truncated.
func leadingValue(data []byte) (v decoder.Value, size int, ok bool) {
	if len(data) < 1 {
		return v, 0, false
	}
	v.Kind = decoder.ValueKind(data[0])
	if v.Kind == decoder.ValueNull || v.Kind == decoder.ValueUnchanged {
		return v, 1, true
	}
	if len(data) < 5 {
		return v, 0, false
	}
	n := uint64(binary.BigEndian.Uint32(data[1:]))
	if n > uint64(len(data)-5) {
		return v, 0, false
	}
	v.Data = append([]byte{}, data[5:5+n]...)
	return v, int(5 + n), true
}
