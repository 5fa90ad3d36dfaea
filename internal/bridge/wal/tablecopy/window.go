package tablecopy

import (
	"bytes"
	"errors"
	"slices"
	"sync"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const (
	// maxWindowBytes bounds the streamed values in a window. Beyond it, the window gives its chunk up rather than block the stream.
	maxWindowBytes = 16 << 20
	// maxStreamed bounds the transactions that are remembered between two chunks.
	maxStreamed = 1 << 18
)

var errForgotten = errors.New("too many transactions have changed the table while the snapshot was waiting")

// window applies to a chunk the streamed changes that its snapshot does not see. Once the stream has passed all that the snapshot does
// see, the chunk has the rows as they are at that place in the stream. The receiver and one job use a window.
type window struct {
	shape *changes.Shape

	mu sync.Mutex
	// streamed lists the transactions that have changed the table, and that no snapshot has seen yet.
	streamed []uint32
	content
}

// content is what a window has for one chunk. Setting it to zero gives the chunk up.
type content struct {
	// reading is true from open until hold.
	reading bool
	// before is how many of streamed came before the reading began.
	before int
	// early holds the changes that have come during the reading.
	early []streamedChange
	bytes int

	chunk *catalog.Chunk
	// held has the chunk's rows. One that is gone has no Action.
	held []changes.Change
	// index finds a row in held by its key. It is nil until a change arrives.
	index map[string]int
}

type streamedChange struct {
	xid uint32
	changes.Change
}

func (w *window) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streamed, w.content = nil, content{}
}

// open is called before a snapshot is taken.
func (w *window) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.content = content{reading: true, before: len(w.streamed)}
}

// changed takes a change from the stream. The receiver calls it, and it copies what it keeps of c. Beyond maxWindowBytes it drops the
// chunk, so that hold or take returns false.
func (w *window) changed(xid uint32, c *changes.Change) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := len(w.streamed)
	newTransaction := n == 0 || w.streamed[n-1] != xid
	if newTransaction && n < maxStreamed {
		w.streamed = append(w.streamed, xid)
	}
	if w.reading {
		kept := changes.Change{Action: c.Action, Key: bytes.Clone(c.Key), New: slices.Clone(c.New), TooLarge: c.TooLarge}
		overwrite(kept.New, c.New)
		w.early = append(w.early, streamedChange{xid, kept})
		w.bytes += 256 + len(c.Key) + changes.Memory(c.New)
	} else if w.chunk != nil {
		w.apply(xid, c)
	}
	if w.bytes > maxWindowBytes {
		w.content = content{}
	}
}

// hold takes the chunk that was read since open, and applies the changes that have come meanwhile. It returns false if the chunk has to be
// read again: its snapshot lacks a transaction that was streamed before open, the window has overflowed, or the table was rewritten. After
// errForgotten the window is unusable until reset.
func (w *window) hold(chunk *catalog.Chunk) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	read := w.content
	w.content = content{}
	if len(w.streamed) == maxStreamed {
		return false, errForgotten
	}
	missed := slices.ContainsFunc(w.streamed[:read.before], func(xid uint32) bool { return !chunk.Sees(xid) })
	w.streamed = slices.DeleteFunc(w.streamed, chunk.Sees)
	if missed || !read.reading || chunk.Rewritten {
		return false, nil
	}
	w.chunk = chunk
	w.held = make([]changes.Change, len(chunk.Rows))
	keys := make([]byte, 0, 16*len(chunk.Rows))
	for i, row := range chunk.Rows {
		start := len(keys)
		keys = w.shape.AppendKey(keys, row)
		w.held[i] = changes.Change{Action: changes.Existing, Key: slices.Clip(keys[start:]), New: row, TooLarge: chunk.TooLarge[i]}
	}
	for i := range read.early {
		w.apply(read.early[i].xid, &read.early[i].Change)
	}
	return true, nil
}

func (w *window) holdMarker(marker changes.Action) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.content = content{held: []changes.Change{{Action: marker}}}
}

// apply updates the held rows with a streamed change. The caller holds w.mu.
func (w *window) apply(xid uint32, c *changes.Change) {
	if w.index == nil {
		w.index = make(map[string]int, len(w.held))
		for i := range w.held {
			w.index[string(w.held[i].Key)] = i
		}
	}
	i, held := w.index[string(c.Key)]
	switch {
	case w.chunk.Sees(xid):
	// The chunk was read with this change.
	case c.Action == changes.Truncated:
		clear(w.held)
		clear(w.index)
	case !held:
	case c.Action == changes.Changed && c.TooLarge == nil:
		w.bytes += overwrite(w.held[i].New, c.New)
		if !slices.ContainsFunc(w.held[i].New, func(v decoder.Value) bool { return v.Kind == decoder.ValueUnchanged }) {
			w.held[i].TooLarge = nil
		}
	default: // the row is removed, or the retry of the parked change publishes it
		w.held[i] = changes.Change{}
		delete(w.index, string(c.Key))
	}
}

// take empties the window. It returns false if the chunk was given up.
func (w *window) take() ([]changes.Change, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	held := w.held
	w.content = content{}
	return slices.DeleteFunc(held, func(c changes.Change) bool { return c.Action == "" }), held != nil
}

// overwrite copies the known values into row, and returns by how many bytes it has grown.
func overwrite(row, with decoder.Tuple) (grown int) {
	for i, v := range with {
		if v.Kind != decoder.ValueUnchanged {
			grown += len(v.Data) - len(row[i].Data)
			row[i] = decoder.Value{Kind: v.Kind, Data: bytes.Clone(v.Data)}
		}
	}
	return grown
}
