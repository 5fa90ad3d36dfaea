package tablecopy

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nuid"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// maxQueuedBytes bounds the keys of a table that wait in the checkpoint.
const maxQueuedBytes = 8 << 10

// turns lets one chunk be read while another is published.
const turns = 2

// Copier implements pipeline.Copier. It keeps one job going for each run that the state of a live table has.
type Copier struct {
	session *pipeline.Session
	tables  map[*source.Outbox]*copied

	// turn has a place for each chunk from its reading until it is stored, so that many tables load the pipeline like one.
	turn chan struct{}
	// rowsPerChunkTime is how many rows NATS stores within chunkTime. See measure.
	rowsPerChunkTime atomic.Int64
	// storedAt is when the last chunk was stored. Only the session's loop uses it.
	storedAt time.Time
	// edits is Session.TableEdits plus 1 at the end of the last Step. So it is 0 before the first.
	edits uint64

	// sqlMu guards sql, the connection that all jobs share.
	sqlMu sync.Mutex
	sql   source.LazySQL

	// mu guards batches and keys, which the receiver shares with the loop and the jobs.
	mu sync.Mutex
	// batches wait for the replication stream to reach their LSN.
	batches []*batch
	// keys holds the keys of rows that need a copy, until Step queues them in the table's state.
	keys map[*source.Outbox][][]string
}

// copied holds the jobs of a table. Keys have their own, because a full copy may wait long for parked rows.
type copied [2]atomic.Pointer[job]

// runs returns the runs in the order of copied.
func runs(s *changes.State) [2]*changes.Run { return [2]*changes.Run{&s.Copy.Run, &s.Copy.KeyRun} }

// New returns the Copier of a session.
func New(s *pipeline.Session) pipeline.Copier {
	src := s.Resources.Source
	c := &Copier{
		session: s,
		sql:     src.UnwatchedSQL("copy"),
		tables:  map[*source.Outbox]*copied{},
		turn:    make(chan struct{}, turns),
		keys:    map[*source.Outbox][][]string{},
	}
	for _, o := range src.Tables {
		c.tables[o] = &copied{}
	}
	return c
}

// Changed shows a change to the table's jobs.
func (c *Copier) Changed(o *source.Outbox, xid uint32, change *changes.Change) {
	jobs := c.tables[o]
	for i := range jobs {
		if j := jobs[i].Load(); j != nil {
			j.window.changed(xid, change)
		}
	}
	if change.NeedsCopy {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.keys[o] = append(c.keys[o], o.Shape.KeyValues(change.New))
	}
}

// Reached appends the rows that have waited for an LSN.
func (c *Copier) Reached(lsn decoder.LSN, pending []inflight.Item) []inflight.Item {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batches = slices.DeleteFunc(c.batches, func(b *batch) bool {
		if b.at <= lsn {
			pending = b.appendRows(pending)
		}
		return b.at <= lsn
	})
	return pending
}

// Step queues keys, before a checkpoint can cover their changes. Then it begins the runs that are due, and starts and stops jobs.
func (c *Copier) Step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.keys) == 0 && c.edits == c.session.TableEdits()+1 {
		return
	}
	defer func() { c.edits = c.session.TableEdits() + 1 }()
	for o, jobs := range c.tables {
		state, live := c.session.TableState(o.Table.Name)
		queued := queue(&state.Copy, c.keys[o])
		begun := false
		if live {
			begun = begin(&state)
		}
		if queued || begun {
			c.session.SetTableState(o.Table.Name, state)
		}
		for i, run := range runs(&state) {
			if j := jobs[i].Load(); j != nil && (!live || j.id != run.ID) {
				j.stop()
				jobs[i].Store(nil)
				c.batches = slices.DeleteFunc(c.batches, func(b *batch) bool { return b.job == j })
			}
			if jobs[i].Load() == nil && live && run.ID != "" {
				c.start(o, i, *run)
			}
		}
	}
	clear(c.keys)
}

// start starts the job for a run. index is the run's place in the result of runs. The job has its own copy of the run, and ends when that
// is complete, when Step stops it, or with the session.
func (c *Copier) start(o *source.Outbox, index int, run changes.Run) {
	ctx, stop := context.WithCancel(context.Background())
	j := &job{
		Copier: c, outbox: o, index: index, id: run.ID, stop: stop, window: window{shape: o.Shape}, limit: firstChunkRows,
		problem: run.Problem, endTurn: func() {}, log: c.session.Log.With("table", o.Table.Name, "run", run.ID),
	}
	c.tables[o][index].Store(j)
	c.session.Spawn(func(session context.Context) {
		defer context.AfterFunc(session, stop)()
		j.run(ctx, &run)
	})
}

// queue adds keys to the state, and reports whether that has changed it. Beyond maxQueuedBytes it drops all keys and sets Overflow, for
// which begin starts a full copy.
func queue(s *changes.CopyState, keys [][]string) bool {
	if keys == nil || s.Overflow {
		return false
	}
	s.Queued = slices.Concat(s.Queued, keys)
	size := 0
	for _, value := range slices.Concat(s.Queued...) {
		size += len(value) + len(`[""],`)
	}
	if size > maxQueuedBytes {
		s.Queued = nil
		s.Overflow = true
	}
	return true
}

// begin adds a run that is due to the state, and reports whether there was one.
func begin(s *changes.State) bool {
	c := &s.Copy
	// Wanted replaces a run that is under way. An overflow waits for its end.
	overflowIsDue := c.Overflow && c.Run.ID == ""
	switch {
	case s.Wanted != "" || overflowIsDue:
		c.Run = changes.Run{ID: nuid.Next(), Why: cmp.Or(s.Wanted, "many keys have changed beside large values")}
		s.Wanted = ""
		c.Overflow = false
		// The full copy includes the queued rows, and the table may have another key by now.
		c.KeyRun = changes.Run{}
		c.Queued = nil
	case c.Queued != nil && c.KeyRun.ID == "":
		c.KeyRun = changes.Run{ID: nuid.Next(), Why: "keys have changed beside large values", Keys: c.Queued}
		c.Queued = nil
	default:
		return false
	}
	return true
}

// Discarded marks the table's run as incomplete if it has begun to send. The run still copies its rows, but publishes no end marker: see
// frame.
func (c *Copier) Discarded(table string) {
	if state, _ := c.session.TableState(table); state.Copy.Run.Sending != "" {
		state.Copy.Run.Incomplete = "a parked row was discarded"
		c.session.SetTableState(table, state)
	}
}

// Request begins the run of a command.
func (c *Copier) Request(table string, run changes.Run, answer func(refused string)) {
	o := c.session.Resources.Source.Outbox(table)
	state, live := c.session.TableState(table)
	switch {
	case c.tables[o] == nil:
		answer(pipeline.NoSuchTable)
	case run.ID == state.Copy.Run.ID || run.ID == state.Copy.Last.ID: // an earlier session did not get to answer
		answer("")
	case !live:
		answer("its changes are not published at present: " + cmp.Or(state.Problem, "it is being added"))
	case run.Box != nil && o.Shape.Geometry < 0:
		answer("it is published without a geometry, so --bbox cannot select rows")
	case state.Wanted != "" || state.Copy.Run.ID != "":
		answer("another snapshot of it is under way (" + cmp.Or(state.Wanted, state.Copy.Run.Why) + ")")
	default:
		state.Copy.Run = run
		c.save(table, state, func() { answer("") })
	}
}

// save changes the state of a table, and calls then when a saved checkpoint has it.
func (c *Copier) save(table string, state changes.State, then func()) {
	c.session.SetTableState(table, state)
	c.session.AfterSave(then)
}
