package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// observer holds what was read from NATS. The checks compare it with the WAL, and use none of the bridge's state.
type observer struct {
	discardable sync.Map // the rows whose discard the operator has requested

	lock     chan struct{}
	upTo     map[jetstream.Stream]uint64
	messages []message
}

// message is a stored row.
type message struct {
	*row
	late string
}

// entry is a row in the bucket.
type entry struct {
	*parking.Row
	row *row
}

// find returns the committed row with a position, or the copied row of a run.
func (w *world) find(at event.Position, run string) *row {
	for _, r := range w.wal.rows(math.MaxUint64) {
		if r.copied && fmt.Sprint(r.number) == run || !r.copied && r.position == at {
			return r
		}
	}
	w.t.Errorf("no row was committed at %s, or copied in run %q", at, run)
	return &row{table: outbox}
}

// stored returns all messages that the streams have stored, and fails the test if one is invented, repeated or out of order. Any goroutine
// may call it.
func (w *world) stored() []message {
	o := &w.seen
	o.lock <- struct{}{}
	defer func() { <-o.lock }()
	w.readNewMessages(w.stream)
	if w.second != nil {
		w.readNewMessages(w.second)
	}
	return o.messages
}

func (w *world) readNewMessages(stream jetstream.Stream) {
	o := &w.seen
	for {
		m, err := stream.GetMsg(context.Background(), o.upTo[stream]+1, jetstream.WithGetMsgSubject(">"))
		if err != nil {
			if !errors.Is(err, jetstream.ErrMsgNotFound) {
				w.t.Errorf("read the stream: %v", err)
			}
			return
		}
		id, _ := event.ParseMsgID(m.Header.Get(event.HeaderMsgID))
		at, _ := event.ParsePosition(strings.TrimPrefix(m.Header.Get(event.HeaderPosition), "app/"))
		r := w.find(at, id.Run)
		if r.aggregate != "" && !bytes.Contains(m.Data, []byte(r.body())) {
			w.t.Errorf("message %d lacks the values of row %v", m.Sequence, r)
		}
		for _, earlier := range o.messages {
			related := earlier.table == r.table && (earlier.aggregate == r.aggregate || earlier.aggregate == "" || r.aggregate == "")
			if earlier.row == r {
				w.t.Errorf("row %v is stored twice", r)
			} else if related && earlier.number > r.number {
				w.t.Errorf("row %v is stored out of order, after %v", r, earlier.row)
			}
		}
		o.upTo[stream], o.messages = m.Sequence, append(o.messages, message{r, m.Header.Get(event.HeaderLate)})
	}
}

// entries returns the rows of the bucket, except released ones. Any goroutine may call it.
func (w *world) entries() (entries []entry) {
	rows, err := parking.List(context.Background(), w.operator, "app")
	if err != nil {
		w.t.Errorf("read the bucket: %v", err)
	}
	for _, r := range rows {
		if r.State == parking.Released {
			continue
		}
		e := entry{r, w.find(r.Position, r.Run)}
		if _, asked := w.seen.discardable.Load(e.row); r.State == parking.Discarded && !asked {
			w.t.Errorf("row %v is discarded without a request", e.row)
		}
		if e.row.copied && e.row.aggregate == "" && r.State == parking.Waiting {
			w.t.Errorf("the end of a copy, %v, waits behind parked rows, and so stops its table", e.row)
		}
		entries = append(entries, e)
	}
	return entries
}

// unstored returns the rows before an LSN that the stream lacks, except copied ones.
func (w *world) unstored(before decoder.LSN) []*row {
	stored := w.stored()
	return slices.DeleteFunc(w.wal.rows(before), func(r *row) bool {
		return r.copied || slices.ContainsFunc(stored, func(m message) bool { return m.row == r })
	})
}

// checkConfirmed fails the test unless PostgreSQL may forget what lies before an LSN. The loop waits for it.
func (w *world) checkConfirmed(lsn decoder.LSN) {
	var cp struct{ Confirmable string }
	kv, err := w.operator.JetStream().KeyValue(context.Background(), publish.Bucket)
	if err == nil {
		var saved jetstream.KeyValueEntry
		if saved, err = kv.Get(context.Background(), "app"); err == nil {
			err = json.Unmarshal(saved.Value(), &cp)
		}
	}
	if covered, _ := decoder.ParseLSN(cp.Confirmable); err != nil || covered < lsn {
		w.t.Errorf("%s is confirmed, but the checkpoint ends at %s; error %v", lsn, cp.Confirmable, err)
	}
	if len(w.unstored(lsn)) == 0 {
		return
	}
	entries := w.entries() // before the stream is read again, because a row moves from the bucket to the stream
	for _, r := range w.unstored(lsn) {
		if !slices.ContainsFunc(entries, func(e entry) bool { return e.row == r }) {
			w.t.Errorf("%s is confirmed, but row %v is neither stored nor parked", lsn, r)
		}
	}
}

// isConfirmed reports whether every transaction is confirmed.
func (w *world) isConfirmed() bool {
	confirmed, all := w.wal.state()
	return confirmed == endOf(len(all)-1)
}

// awaitEnd waits until everything is confirmed and no row is parked. Each row must then be either stored or discarded. operate is called
// for the rows that are parked meanwhile.
func (w *world) awaitEnd(operate func(entry)) {
	w.t.Helper()
	var entries []entry
	w.await(func() bool {
		done := w.isConfirmed()
		entries = w.entries()
		for _, e := range entries {
			if done = done && !e.State.Unresolved(); e.State == parking.Parked {
				operate(e)
			}
		}
		return done
	}, func() string {
		return fmt.Sprintf("the stream lacks %v; the bucket has %s", w.unstored(math.MaxUint64), w.states())
	})
	lacking := w.unstored(math.MaxUint64)
	for _, e := range entries {
		if i := slices.Index(lacking, e.row); i >= 0 {
			lacking = slices.Delete(lacking, i, i+1)
		} else if !e.row.copied {
			w.t.Errorf("row %v is both discarded and stored", e.row)
		}
	}
	if len(lacking) > 0 {
		w.t.Errorf("rows are lost: %v", lacking)
	}
}

// states returns the states and numbers of the entries.
func (w *world) states() string {
	var states []string
	for _, e := range w.entries() {
		states = append(states, fmt.Sprint(e.State, " ", e.row.number))
	}
	return strings.Join(states, ", ")
}
