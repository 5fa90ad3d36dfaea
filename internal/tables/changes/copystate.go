package changes

import (
	"unsafe"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// CopyState is how far the existing rows of a table are copied. It is part of the checkpoint. Its slices are never changed in place.
type CopyState struct {
	// Run is the copy under way, of the whole table or of a bounding box.
	Run Run `json:"run,omitzero"`
	// Last is the last such copy that has ended.
	Last Run `json:"last,omitzero"`
	// Lacking keeps the Incomplete of an earlier run after Last has replaced that run. A full copy clears it when it ends.
	Lacking string `json:"lacking,omitempty"`

	// Queued holds the keys of rows that were published with a value missing (Change.NeedsCopy), and wait to be copied. KeyRun is the
	// copy under way of such rows. Overflow means that too many were queued, so the whole table is copied next.
	Queued   [][]string `json:"queued,omitempty"`
	KeyRun   Run        `json:"key_run,omitzero"`
	Overflow bool       `json:"overflow,omitempty"`
}

// Run is one copy. It is zero if there is none.
type Run struct {
	// ID is part of the ids of the copy's messages.
	ID  string `json:"id"`
	Why string `json:"why,omitempty"`
	// Box limits the copy to the rows within west, south, east and north.
	Box []float64 `json:"bbox,omitempty"`
	// Keys limits the copy to the rows with these keys.
	Keys [][]string `json:"keys,omitempty"`

	// Sending is the phase of the copy: SnapshotBegin, Existing or SnapshotEnd; empty while nothing was sent. Rows up to the key After
	// are stored or parked. The phase's marker, or further rows up to the key Upto, may have been sent: a restart searches for them
	// after the stream sequence From.
	Sending Action   `json:"sending,omitempty"`
	After   []string `json:"after,omitempty"`
	Upto    []string `json:"upto,omitempty"`
	From    uint64   `json:"from,omitempty"`

	// Rows is the number of rows read, up to After.
	Rows int64 `json:"rows"`
	// Estimate is the number of all rows according to PostgreSQL's statistics, or 0 if that is unknown.
	Estimate int64 `json:"estimate,omitempty"`
	// Problem says why the copy waits or fails at present.
	Problem string `json:"problem,omitempty"`
	// Incomplete is why consumers may not have got every row. Such a copy has no SnapshotEnd.
	Incomplete string `json:"incomplete,omitempty"`
}

// IsFull reports whether the run copies the whole table. Only then is it framed by markers.
func (r *Run) IsFull() bool { return r.Box == nil && r.Keys == nil }

// KeyNames returns the names of the key's columns.
func (s *Shape) KeyNames() (names []string) {
	for _, i := range s.Key {
		names = append(names, s.Columns[i].Name)
	}
	return names
}

// KeyValues returns the key of a row as a Run records it.
func (s *Shape) KeyValues(row decoder.Tuple) []string {
	key := make([]string, len(s.Key))
	for n, i := range s.Key {
		key[n] = string(row[i].Data)
	}
	return key
}

// Memory returns the bytes that a row holds.
func Memory(row decoder.Tuple) (bytes int) {
	for _, v := range row {
		bytes += int(unsafe.Sizeof(v)) + len(v.Data)
	}
	return bytes
}
