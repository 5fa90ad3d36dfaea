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
	// Partial is set by the caller if some partition lacks REPLICA IDENTITY FULL. PostgreSQL then calls old rows whole that have only a key.
	Partial bool
	// Undecided reports whether the last message lacked a value that the filter needs. It has no changes then, and only a copy can tell
	// whether consumers should have its row.
	Undecided bool

	shape   *Shape
	columns []Column
	// at has for each column its index in the relation, or -1 if it is missing.
	at []int
	// filter is nil if the Shape has none.
	filter *filter

	// The remaining fields are buffers, which each message reuses.
	now, old    decoder.Tuple
	key, oldKey []byte
	out         []Change
}

// Bind finds the columns in a relation, which may be older or newer than s. The error is a *event.SchemaError: rows cannot be identified.
func (s *Shape) Bind(rel *decoder.Relation) (*Reader, error) {
	n := len(s.Columns)
	r := &Reader{shape: s, columns: slices.Clone(s.Columns), at: make([]int, n), now: make(decoder.Tuple, n), old: make(decoder.Tuple, n)}
	r.filter = s.bindFilter(rel)
	// A partitioned table may leave the replica identity to its partitions.
	hasIdentity := slices.ContainsFunc(rel.Columns, func(c decoder.Column) bool { return c.Key })
	for i, want := range s.Columns {
		at := slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == want.Name })
		r.at[i] = at
		canIdentify := at >= 0 && (!hasIdentity || rel.Columns[at].Key)
		switch {
		case slices.Contains(s.Key, i) && !canIdentify:
			return nil, &event.SchemaError{Table: s.Name, Column: want.Name, Reason: "part of the key, but missing from the replica identity"}
		case at < 0:
			r.Differs = true
		case rel.Columns[at].TypeOID != want.TypeOID:
			r.Differs = true
			r.columns[i].Type = pgjson.BuiltIn(rel.Columns[at].TypeOID)
		}
	}
	return r, nil
}

// Wanted returns the indexes in the relation of the columns that are read, and of the key's. -1 stands for a missing column, or for
// a column of the filter that has another type.
func (r *Reader) Wanted() (columns, key []int) {
	for _, i := range r.shape.Key {
		key = append(key, r.at[i])
	}
	if r.filter != nil {
		return slices.Concat(r.at, r.filter.at), key
	}
	return r.at, key
}

// Filtered returns the new values of Shape.Filtered in the last message, also of a row outside the filter. It is nil without a filter.
func (r *Reader) Filtered() decoder.Tuple {
	if r.filter == nil {
		return nil
	}
	return r.filter.now
}

// Read returns the changes of an insert, update, delete or truncate: none if nothing published has changed, and Removed and Created if the
// key has. A row that enters the filter is Created, and one that leaves it is Removed. Change i takes the message's position i. They alias
// m, and are valid until the next call. An update counts as a change unless the old values that were sent show that it is none.
func (r *Reader) Read(m *decoder.Message) []Change { return r.ReadPart(m, nil) }

// ReadPart is Read for a message in which, unless tooLarge is nil, values that were too large are replaced by decoder.ValueUnchanged.
// tooLarge becomes Change.TooLarge. With a filter, each call sets Undecided, which the caller must check if there are no changes.
func (r *Reader) ReadPart(m *decoder.Message, tooLarge error) []Change {
	r.out = r.out[:0]
	full := m.OldKind == decoder.OldFull && !r.Partial
	was, is := inside, inside
	if r.filter != nil {
		was, is = r.filter.sides(m, full, tooLarge == nil)
		r.Undecided = was == undecided || is == undecided
		staysOutside := was == outside && is == outside
		if r.Undecided || staysOutside {
			return nil
		}
	}

	switch m.Kind {
	case decoder.KindInsert:
		pick(r.now, r.at, m.New, true)
		r.key = r.shape.AppendKey(r.key[:0], r.now)
		r.out = append(r.out, Change{Action: Created, Key: r.key, New: r.now})
	case decoder.KindDelete:
		pick(r.old, r.at, m.Old, full)
		r.key = r.shape.AppendKey(r.key[:0], r.old)
		r.out = append(r.out, Change{Action: Removed, Key: r.key, Old: r.old})
	case decoder.KindUpdate:
		r.update(m, full, tooLarge == nil, was, is)
		entersWhole := was == outside && !slices.ContainsFunc(r.now, unknown)
		leavesWhole := is == outside && !slices.ContainsFunc(r.old, unknown)
		if entersWhole || leavesWhole {
			// Only the version outside the filter can have been too large, and that is not published.
			tooLarge = nil
		}
	case decoder.KindTruncate:
		r.out = append(r.out, Change{Action: Truncated})
	}

	for i := range r.out {
		c := &r.out[i]
		c.columns = r.columns
		c.full = full
		c.TooLarge = tooLarge
	}
	return r.out
}

// pick fills dst from some columns of a row. Unless the row is whole, NULL stands for a value that was not sent.
func pick(dst decoder.Tuple, columns []int, row decoder.Tuple, whole bool) {
	for i, at := range columns {
		inRow := at >= 0 && at < len(row)
		if inRow && (whole || row[at].Kind != decoder.ValueNull) {
			dst[i] = row[at]
		} else {
			dst[i] = decoder.Value{Kind: decoder.ValueUnchanged}
		}
	}
}

// update appends the changes of an UPDATE to r.out. full means that the whole old row was sent. complete means that no value was left out
// for its size, so that an unknown new value is an unchanged one. was and is say on which side of the filter the old and the new row are.
// A row that changes its key or its side is published as removed, created, or both.
func (r *Reader) update(m *decoder.Message, full, complete bool, was, is side) {
	pick(r.now, r.at, m.New, true)
	if m.OldKind == decoder.OldNone {
		pick(r.old, r.at, nil, false)
	} else {
		pick(r.old, r.at, m.Old, full)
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

	r.key = r.shape.AppendKey(r.key[:0], r.now)
	r.oldKey = r.shape.AppendKey(r.oldKey[:0], r.old)
	switch {
	case was != is || !bytes.Equal(r.key, r.oldKey):
		if was == inside {
			r.out = append(r.out, Change{Action: Removed, Key: r.oldKey, Old: r.old})
		}
		if is == inside {
			r.out = append(r.out, Change{Action: Created, Key: r.key, New: r.now, NeedsCopy: complete && slices.ContainsFunc(r.now, unknown)})
		}
	case !same:
		r.out = append(r.out, Change{Action: Changed, Key: r.key, New: r.now, Old: r.old})
	}
}

func unknown(v decoder.Value) bool { return v.Kind == decoder.ValueUnchanged }
