// Package merge gives an outbox row the values that its transaction has committed. The slot sends a row's insert and then each update, so
// a Window keeps the transaction's latest rows until its commit. PostgreSQL sends a transaction in one piece, so that delays nothing.
//
// What is merged depends on the transaction alone, so a row that is sent again has the same values. An update of a row that has left
// the window is reported as Stale. Any other update, such as a relay's mark, is ignored.
package merge

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// The limits of a window, which count the changes of other tables too. They are no settings, because another value would give a repeated
// row another body.
const (
	MostRows  = 4096
	MostBytes = 4 << 20
)

// Row is an inserted row, with its updates so far.
type Row[T any] struct {
	// Values has decoder.ValueUnchanged for what was too large to be read.
	Values decoder.Tuple
	// TooLarge says why that is so, or is nil.
	TooLarge error
	// Tag is the caller's.
	Tag T

	table *Table
	key   uint64
	// buffer is the memory of Values.
	buffer []byte
	// changes and size count the row, and the changes of other tables between it and the next row.
	changes, size int
}

// Window holds the latest outbox rows of the open transaction.
type Window[T any] struct {
	// Release receives the rows in the order of their inserts. A row is valid only during the call.
	Release func(*Row[T])

	// rows holds the rows from first on.
	rows          []*Row[T]
	first         int
	byKey         map[uint64]*Row[T]
	changes, size int
	// free holds released rows, whose memory is used again.
	free []*Row[T]
	// merged is the memory in which Update joins old and new values.
	merged decoder.Tuple

	left digests
}

// Insert takes an insert. It copies the values.
func (w *Window[T]) Insert(t *Table, values decoder.Tuple, tooLarge error, tag T) {
	r := w.newRow()
	r.table = t
	r.TooLarge = tooLarge
	r.Tag = tag
	r.key = t.keyOf(values)
	r.changes, r.size = 1, Size(values)
	if r.size > MostBytes { // it leaves at once
		r.Values = slices.Clone(values)
	} else {
		r.keep(values)
	}

	if w.byKey == nil {
		w.byKey = map[uint64]*Row[T]{}
	}
	w.byKey[r.key] = r
	w.rows = append(w.rows, r)
	w.grow(r.changes, r.size)
}

// Update takes an update of an outbox. retag is called if that changes a row of the window. tooLarge is not nil if some new values were
// not read.
func (w *Window[T]) Update(t *Table, m *decoder.Message, tooLarge error, retag func(*T)) {
	was, is := t.keyOf(m.New), t.keyOf(m.New)
	if m.OldKind != decoder.OldNone {
		was = t.keyOf(m.Old)
	}
	r := w.byKey[was]
	if r == nil || was == 0 || !r.mayBe(t, m) {
		if was != is { // a row of the window that had this key was deleted
			delete(w.byKey, is)
		}
		w.left.update(t, was, m.New, tooLarge != nil)
		return
	}

	before := Size(r.Values)
	w.apply(r, t, m.New, tooLarge)
	retag(&r.Tag)
	delete(w.byKey, was)
	r.key = t.keyOf(r.Values)
	w.byKey[r.key] = r
	growth := Size(r.Values) - before
	r.size += growth
	w.grow(0, growth)
}

// mayBe reports whether an update may be one of r. The id need not be unique in a table that sends the whole old row instead of a key.
// Its payload is not compared, because r may have an earlier one.
func (r *Row[T]) mayBe(t *Table, m *decoder.Message) bool {
	if m.OldKind != decoder.OldFull || t != r.table {
		return true
	}
	scrubbed := t.isScrubbed(m.Old)
	for i, v := range r.Values {
		if v.Kind != decoder.ValueUnchanged && !t.keepsValue(m.Old, i, scrubbed) && !isEqual(v, m.Old[i]) {
			return false
		}
	}
	return true
}

// apply gives a row the values of an update. A large value that was not sent again keeps its last value, and so does a payload that
// the application has emptied. The table may have been altered since the insert.
func (w *Window[T]) apply(r *Row[T], t *Table, values decoder.Tuple, tooLarge error) {
	w.merged = append(w.merged[:0], values...)
	scrubs := t.isScrubbed(values)
	for i, c := range t.relation.Columns {
		if tooLarge != nil || !t.keepsValue(values, i, scrubs) {
			continue
		}
		if last := r.table.index(c.Name); last >= 0 && r.Values[last].Kind != decoder.ValueNull {
			w.merged[i] = r.Values[last]
		}
	}

	isWhole := !slices.ContainsFunc(w.merged, func(v decoder.Value) bool { return v.Kind == decoder.ValueUnchanged })
	if tooLarge != nil || isWhole {
		r.TooLarge = tooLarge
	}
	r.table = t
	r.buffer = nil // w.merged refers to it
	r.keep(w.merged)
	clear(w.merged)
}

// keep sets r.Values to a copy of values.
func (r *Row[T]) keep(values decoder.Tuple) {
	r.buffer = slices.Grow(r.buffer[:0], Size(values))
	r.Values = append(r.Values[:0], values...)
	for i, v := range values {
		if v.Data != nil {
			start := len(r.buffer)
			r.buffer = append(r.buffer, v.Data...)
			r.Values[i].Data = r.buffer[start:len(r.buffer):len(r.buffer)]
		}
	}
}

// Count takes the size of another table's change, which the caller may have to keep as long as the rows before it.
func (w *Window[T]) Count(size int) {
	if last := w.Last(); last != nil {
		last.changes++
		last.size += size
		w.grow(1, size)
	}
}

// Last returns the latest row, or nil if the window is empty.
func (w *Window[T]) Last() *Row[T] {
	if w.first == len(w.rows) {
		return nil
	}
	return w.rows[len(w.rows)-1]
}

// grow adds to the window's counts, and releases the oldest rows beyond its limits.
func (w *Window[T]) grow(changes, size int) {
	w.changes += changes
	w.size += size
	for w.changes > MostRows || w.size > MostBytes {
		w.evict()
	}
}

// Evict releases all rows before the transaction has ended.
func (w *Window[T]) Evict() {
	for w.Last() != nil {
		w.evict()
	}
}

func (w *Window[T]) evict() {
	r := w.rows[w.first]
	if r.TooLarge == nil { // such a row is parked, and its retry reads the table
		w.left.add(r.table, r.key, r.Values)
	}
	w.releaseFirst()
}

// Commit releases all rows. It returns the first row of each outbox that was updated after it had left the window.
func (w *Window[T]) Commit() []Stale {
	for w.Last() != nil {
		w.releaseFirst()
	}
	stale := w.left.stale
	w.left = digests{}
	return stale
}

func (w *Window[T]) releaseFirst() {
	r := w.rows[w.first]
	w.rows[w.first] = nil
	w.first++
	if w.first == len(w.rows) || w.first == MostRows {
		w.rows = slices.Delete(w.rows, 0, w.first)
		w.first = 0
	}
	if w.byKey[r.key] == r {
		delete(w.byKey, r.key)
	}
	w.changes -= r.changes
	w.size -= r.size

	w.Release(r)
	if r.size <= reusedBytes && cap(r.buffer) <= reusedBytes {
		*r = Row[T]{Values: r.Values, buffer: r.buffer}
		w.free = append(w.free, r)
	}
}

// reusedBytes is the size of the largest row whose memory is used again.
const reusedBytes = 2 * MostBytes / MostRows

func (w *Window[T]) newRow() *Row[T] {
	last := len(w.free) - 1
	if last < 0 {
		return &Row[T]{}
	}
	r := w.free[last]
	w.free = slices.Delete(w.free, last, last+1)
	return r
}
