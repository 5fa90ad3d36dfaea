package changes

import (
	"bytes"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

// Reader turns the messages of one relation into changes. It is not safe for concurrent use.
type Reader struct {
	// Differs reports whether the relation lacks a column of the Shape, whose values are then unknown, or has it with another type.
	Differs bool
	// Partial is set by the caller if some partition lacks REPLICA IDENTITY FULL. PostgreSQL then marks old rows as whole that have only a key.
	Partial bool

	shape   *Shape
	columns []Column
	at      []int // for each column its index in the relation; -1: missing

	now, old    decoder.Tuple
	key, oldKey []byte
	out         []Change
}

// Bind finds the columns in a relation, which may be older or newer than s. The error is a *event.SchemaError: rows cannot be identified.
func (s *Shape) Bind(rel *decoder.Relation) (*Reader, error) {
	n := len(s.Columns)
	r := &Reader{shape: s, columns: slices.Clone(s.Columns), at: make([]int, n), now: make(decoder.Tuple, n), old: make(decoder.Tuple, n)}
	// A partitioned table may leave the replica identity to its partitions.
	hasIdentity := slices.ContainsFunc(rel.Columns, func(c decoder.Column) bool { return c.Key })
	for i, want := range s.Columns {
		at := slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == want.Name })
		switch r.at[i] = at; {
		case slices.Contains(s.Key, i) && (at < 0 || hasIdentity && !rel.Columns[at].Key):
			return nil, &event.SchemaError{Table: s.Name, Column: want.Name, Reason: "part of the key, but missing from the replica identity"}
		case at < 0:
			r.Differs = true
		case rel.Columns[at].TypeOID != want.TypeOID:
			r.Differs, r.columns[i].Type = true, pgjson.BuiltIn(rel.Columns[at].TypeOID)
		}
	}
	return r, nil
}

// Wanted returns the indexes in the relation of the columns that are read, and of the key's.
func (r *Reader) Wanted() (columns, key []int) {
	for _, i := range r.shape.Key {
		key = append(key, r.at[i])
	}
	return r.at, key
}

// Read returns the changes of an insert, update, delete or truncate: none if nothing published has changed, and Removed and Created if the
// key has. Change i takes the message's position i. They alias m, and are valid until the next call.
func (r *Reader) Read(m *decoder.Message) []Change { return r.ReadPart(m, nil) }

// ReadPart is Read for a message in which, unless tooLarge is nil, values that were too large are replaced by decoder.ValueUnchanged.
func (r *Reader) ReadPart(m *decoder.Message, tooLarge error) []Change {
	r.out = r.out[:0]
	full := m.OldKind == decoder.OldFull && !r.Partial
	switch m.Kind {
	case decoder.KindInsert:
		r.pick(r.now, m.New, true)
		r.key = r.shape.AppendKey(r.key[:0], r.now)
		r.out = append(r.out, Change{Action: Created, Key: r.key, New: r.now})
	case decoder.KindDelete:
		r.pick(r.old, m.Old, full)
		r.key = r.shape.AppendKey(r.key[:0], r.old)
		r.out = append(r.out, Change{Action: Removed, Key: r.key, Old: r.old})
	case decoder.KindUpdate:
		r.update(m, full, tooLarge == nil)
	case decoder.KindTruncate:
		r.out = append(r.out, Change{Action: Truncated})
	}
	for i := range r.out {
		r.out[i].columns, r.out[i].full, r.out[i].TooLarge = r.columns, full, tooLarge
	}
	return r.out
}

// pick fills dst from a row of the relation. Unless the row is whole, NULL stands for a value that was not sent.
func (r *Reader) pick(dst, row decoder.Tuple, whole bool) {
	for i, at := range r.at {
		if at < 0 || at >= len(row) || !whole && row[at].Kind == decoder.ValueNull {
			dst[i] = decoder.Value{Kind: decoder.ValueUnchanged}
		} else {
			dst[i] = row[at]
		}
	}
}

func (r *Reader) update(m *decoder.Message, full, complete bool) {
	r.pick(r.now, m.New, true)
	if m.OldKind == decoder.OldNone {
		r.pick(r.old, nil, false)
	} else {
		r.pick(r.old, m.Old, full)
	}
	for _, i := range r.shape.Key {
		if unknown(r.old[i]) {
			r.old[i] = r.now[i]
		}
	}
	same := complete && !r.Differs
	for i, old := range r.old {
		if unknown(r.now[i]) && (complete || slices.Contains(r.shape.Key, i)) {
			r.now[i] = old
		}
		same = same && r.now[i].Kind == old.Kind && bytes.Equal(r.now[i].Data, old.Data)
	}
	r.key, r.oldKey = r.shape.AppendKey(r.key[:0], r.now), r.shape.AppendKey(r.oldKey[:0], r.old)
	switch {
	case !bytes.Equal(r.key, r.oldKey):
		r.out = append(r.out, Change{Action: Removed, Key: r.oldKey, Old: r.old},
			Change{Action: Created, Key: r.key, New: r.now, NeedsCopy: complete && slices.ContainsFunc(r.now, unknown)})
	case !same:
		r.out = append(r.out, Change{Action: Changed, Key: r.key, New: r.now, Old: r.old})
	}
}

func unknown(v decoder.Value) bool { return v.Kind == decoder.ValueUnchanged }
