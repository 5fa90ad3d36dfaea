package merge

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// Table is an outbox as one Relation message describes it.
type Table struct {
	relation *decoder.Relation
	name     string
	selects  func(decoder.Tuple) bool
	// These hold indexes of columns. key identifies a row in an update.
	id, key, payload, mapped []int
}

// NewTable returns the table of a relation. b has read the relation's columns, and selects judges a row by outboxes[].only.
func NewTable(rel *decoder.Relation, b *event.Binding, selects func(decoder.Tuple) bool) *Table {
	t := &Table{relation: rel, name: b.Table().Name, selects: selects}
	t.id = t.indexes(b.Field("id").Reads()...)
	t.payload = t.indexes(b.Field("payload").Reads()...)
	t.mapped = t.indexes(b.Mapped()...)
	for i, c := range rel.Columns {
		if c.Key {
			t.key = append(t.key, i)
		}
	}
	if t.key == nil || rel.ReplicaIdentity == 'f' { // a partition may still send updates without the old row
		t.key = t.id
	}
	return t
}

// indexes returns the indexes of those of some columns that the relation has.
func (t *Table) indexes(names ...string) (found []int) {
	for _, name := range names {
		if i := t.index(name); i >= 0 {
			found = append(found, i)
		}
	}
	return found
}

func (t *Table) index(name string) int {
	return slices.IndexFunc(t.relation.Columns, func(c decoder.Column) bool { return c.Name == name })
}

// Wanted returns the columns to read of an update that is too large to be read whole, and those that identify its row.
func (t *Table) Wanted() (columns, key []int) {
	for i := range t.relation.Columns {
		columns = append(columns, i)
	}
	return columns, t.key
}

var seed = maphash.MakeSeed()

// keyOf returns the digest of a row's table and key, or 0 if the row does not have its key.
func (t *Table) keyOf(values decoder.Tuple) uint64 {
	if len(t.key) == 0 {
		return 0
	}
	digest := uint64(t.relation.OID)
	for _, i := range t.key {
		if values[i].Kind != decoder.ValueText {
			return 0
		}
		digest = maphash.Comparable(seed, [2]uint64{digest, maphash.Bytes(seed, values[i].Data)})
	}
	return digest
}

// idOf returns a row's id, for a person.
func (t *Table) idOf(values decoder.Tuple) string {
	var ev event.Event
	for _, i := range t.id {
		ev.ID = values[i].Data
	}
	return ev.ShortID()
}

// isScrubbed reports whether a row's payload is empty in all its columns.
func (t *Table) isScrubbed(values decoder.Tuple) bool {
	return !slices.ContainsFunc(t.payload, func(i int) bool { return !event.IsEmptyPayload(values[i]) })
}

// keepsValue reports whether an update leaves a column as it was for the event. scrubs is the result of isScrubbed for values.
func (t *Table) keepsValue(values decoder.Tuple, column int, scrubs bool) bool {
	return values[column].Kind == decoder.ValueUnchanged || (scrubs && slices.Contains(t.payload, column))
}

func isEqual(a, b decoder.Value) bool { return a.Kind == b.Kind && bytes.Equal(a.Data, b.Data) }

// Size returns the bytes of a row's values, and of what holds them.
func Size(values decoder.Tuple) int {
	const valueOverhead = 32
	size := valueOverhead * len(values)
	for _, v := range values {
		size += len(v.Data)
	}
	return size
}
