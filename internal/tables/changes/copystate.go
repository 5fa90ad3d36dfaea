package changes

import (
	"unsafe"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// CopyState is how far the existing rows of a table are copied. It is part of the checkpoint. Its slices are never changed in place.
type CopyState struct {
	Run  Run `json:"run,omitzero"`  // the copy of the table or of a box that is under way
	Last Run `json:"last,omitzero"` // the last one that has ended
	// Lacking is the Incomplete of a run before Last, until a full copy has ended.
	Lacking string `json:"lacking,omitempty"`

	// Queued are the keys of rows that were published without some value (Change.NeedsCopy), and KeyRun is the copy of earlier such
	// rows. Overflow means that there were too many, so that the whole table is copied next.
	Queued   [][]string `json:"queued,omitempty"`
	KeyRun   Run        `json:"key_run,omitzero"`
	Overflow bool       `json:"overflow,omitempty"`
}

// Run is one copy. It is zero if there is none.
type Run struct {
	ID   string     `json:"id"` // part of the ids of its messages
	Why  string     `json:"why,omitempty"`
	Box  []float64  `json:"bbox,omitempty"` // only the rows in west, south, east, north
	Keys [][]string `json:"keys,omitempty"` // only the rows with these keys

	// Sending is SnapshotBegin, Existing or SnapshotEnd; empty while nothing was sent. Rows up to the key After are stored or parked.
	// The marker, or rows up to the key Upto, may be in the stream after sequence From.
	Sending Action   `json:"sending,omitempty"`
	After   []string `json:"after,omitempty"`
	Upto    []string `json:"upto,omitempty"`
	From    uint64   `json:"from,omitempty"`

	Rows     int64  `json:"rows"`               // read, up to After
	Estimate int64  `json:"estimate,omitempty"` // of all rows, from PostgreSQL's statistics; 0: unknown
	Problem  string `json:"problem,omitempty"`  // why it waits or fails at present
	// Incomplete is why consumers may not have got every row. Such a copy has no SnapshotEnd.
	Incomplete string `json:"incomplete,omitempty"`
}

// IsFull reports whether the run copies the whole table. Only then is it framed by markers.
func (r *Run) IsFull() bool { return r.Box == nil && r.Keys == nil }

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
