package poller

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// worker publishes the outboxes of a source on one connection, one batch after the other. Once it is open, only its own goroutine
// calls its methods. It owns the fields from db to proven, and lends its parts to each other and to the chores.
type worker struct {
	res     *instance.Resources
	db      *connection
	tables  []*table
	parked  *parkedRows
	records *batchRecords
	sender  *sender
	budget  *inflight.Budget
	// proven is set once the worker has completed a pass over all outboxes while no stream was full: see prove.
	proven bool

	// These are the session's, and all workers share them.
	presence               *presence
	lull                   *lull
	streams                *Streams
	full                   *fullStreams
	setbacks               *setbacks
	prepared               <-chan struct{}
	awaitingRows, unproven *atomic.Int32
}

// newWorker returns a worker that owns sql. No other worker may use r: see instance.Resources.Fork. Its tables are empty until the chores
// have checked their outboxes: see adopt. The caller calls close, also if the worker cannot be opened.
func (s *session) newWorker(r *instance.Resources, sql *pgx.Conn) *worker {
	w := &worker{
		res: r, db: &connection{Conn: sql, inUse: make(chan struct{}, 1)}, budget: inflight.NewBudget(r.Config.Publish.MaxInFlightBytes / workers),
		presence: s.presence, lull: s.lull, streams: s.streams, full: s.full, setbacks: s.setbacks,
		prepared: s.prepared, awaitingRows: &s.awaitingRows, unproven: &s.unproven,
	}
	for _, o := range r.Source.Outboxes {
		w.tables = append(w.tables, &table{Outbox: o, res: r, db: w.db, progress: s.progress[o.Table.Name]})
	}
	w.parked = &parkedRows{res: r, room: &s.room, tables: w.tables}
	w.records = &batchRecords{res: r, db: w.db, parked: w.parked, known: map[string]savedRecord{}}
	w.sender = &sender{res: r, db: w.db, parked: w.parked, records: w.records, budget: w.budget, streams: s.streams, counts: &s.counts}
	return w
}

// open prepares the sender, and reads the parked rows.
func (w *worker) open(ctx context.Context) error {
	if err := w.sender.open(ctx); err != nil {
		return err
	}
	if l := w.sender.lookup; l != nil {
		l.YieldsToLocks = len(w.tables) > 1 && !w.res.ForCommand
		w.sender.preparer.AwaitsTable = w.hasDroppedFeatures
	}
	return errorpolicy.FromNATS(w.parked.load(ctx))
}

func (w *worker) close() {
	source.CloseSQL(context.Background(), w.db.Conn)
	w.sender.close()
}

// newChores returns the chores that run between this worker's batches, and lends them its parts.
func (w *worker) newChores(prepared func()) *chores {
	return &chores{
		worker: w, res: w.res, db: w.db, tables: w.tables, parked: w.parked, records: w.records, whyOverdue: w.sender.whyOverdue,
		presence: w.presence, lull: w.lull, setbacks: w.setbacks, prepared: prepared, unproven: w.unproven, added: w.res.Earlier().Added(w.db.Conn),
		requests: &requests{worker: w, res: w.res, db: w.db, tables: w.tables, parked: w.parked, sender: w.sender, setbacks: w.setbacks, full: w.full},
	}
}
