package poller

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// worker publishes the outboxes of a source on one connection, one batch after the other. Only one goroutine may call its methods.
type worker struct {
	*session
	res    *instance.Resources
	sql    *pgx.Conn
	tables []*table
	// polling is set while the connection sql has pollingSettings, such as a short lock_timeout. Otherwise it has usualSettings.
	polling bool
	// sqlLock is a mutex for sql. It is a channel, so that a goroutine can stop waiting when its context ends: see withSQL.
	sqlLock chan struct{}
	// proven is set once the worker has completed a pass over all outboxes while no stream was full. When all workers have, the session is
	// reported as working: see prove.
	proven bool

	// batchRecords holds the last batch record that this worker knows of each partition, by its key in the bucket. The next batch of the
	// partition uses it to tell whether the last one was interrupted.
	batchRecords map[string]savedRecord
	parked       parkedRows
	// waiting holds the hashes of the aggregates that have a row which the present batch cannot publish. The batch must not send their
	// later rows, which would overtake it.
	waiting map[int64]bool
	// batch is the batch whose rows this worker is sending. It is nil at other times, also while rows are sent that a command has
	// requested.
	batch *batch
	// sendUntil is the time at which the present batch stops sending, and marks what is stored: see errTimeIsUp. It is zero unless the
	// rows of a batch are being sent.
	sendUntil time.Time

	budget   *inflight.Budget
	preparer *instance.Preparer
	// lookup is nil if no outbox looks geometries up.
	lookup    *lookup.Lookup
	acks      *publish.Acks
	publisher *ordered.Publisher
	sender    *atomicSender
	// openStreams holds the streams that the present publisher has been told of: see openStream. allStreams holds the streams of all
	// outboxes, by their names.
	openStreams map[*publish.Stream]bool
	allStreams  map[string]*publish.Stream
	// single is set while the publisher must send each message by itself, and not in an atomic batch: see allowAtomic.
	single bool
	// retries holds, for each reason, how many of the publisher's retries were already added to the metrics. So countRetries adds only the
	// new ones.
	retries map[string]uint64
	// drops is how often the connection to NATS had been lost when the worker was opened. A higher count later shows a new loss, which
	// ends the session: NATS may have been restored meanwhile.
	drops uint64
}

// newWorker returns a worker that owns sql. The caller calls close, also if the worker cannot be opened.
func (s *session) newWorker(r *instance.Resources, sql *pgx.Conn) *worker {
	return &worker{
		session: s, res: r, sql: sql, sqlLock: make(chan struct{}, 1), batchRecords: map[string]savedRecord{}, waiting: map[int64]bool{},
		budget: inflight.NewBudget(r.Config.Publish.MaxInFlightBytes / workers),
	}
}

// openFork prepares a worker other than the first: its tables and its publisher. The worker gets its own copy of those resources that
// goroutines cannot share: see instance.Resources.Fork.
func (w *worker) openFork(ctx context.Context) (err error) {
	if w.res, err = w.res.Fork(); err != nil {
		return err
	}
	w.listTables()
	return w.openPublisher(ctx)
}

// listTables gives the worker an empty table for each outbox. None can be polled until the first worker has checked the outbox, and adopt
// has copied the result.
func (w *worker) listTables() {
	w.allStreams = map[string]*publish.Stream{}
	for _, o := range w.res.Source.Outboxes {
		w.allStreams[o.StreamName] = o.Stream
		w.tables = append(w.tables, &table{Outbox: o, progress: w.progress[o.Table.Name]})
	}
}

// openPublisher creates what the worker needs to build and send messages: the look-up of geometries, the preparer and the publisher. It
// then checks the streams for lost messages, and reads the parked rows.
func (w *worker) openPublisher(ctx context.Context) (err error) {
	if w.lookup, err = w.res.Source.NewLookup(w.res.Conn.MaxPayload()); err != nil {
		return err
	}
	w.preparer = w.res.NewPreparer(w.budget, w.lookup, w.res.Conn.MaxPayload())
	w.drops = w.res.Link.State().Drops
	if w.acks, err = w.res.Conn.Acks(2 * w.maxInFlight()); err != nil {
		return errorpolicy.FromNATS(err)
	}
	w.resetPublisher()

	if err := w.checkStreams(ctx); err != nil {
		return err
	}
	return errorpolicy.FromNATS(w.loadParked(ctx))
}

func (w *worker) maxInFlight() int { return max(1, w.res.Config.Publish.MaxInFlight/workers) }

// resetPublisher replaces the publisher by a new one. The rows that the former still had are dropped, and stay unpublished in their
// tables.
func (w *worker) resetPublisher() {
	c := w.res.Config.Publish
	w.retries = map[string]uint64{}
	w.sender = &atomicSender{Sender: w.res.Conn, sizes: map[string]int{}}
	w.publisher = ordered.New(w.sender, w.acks.Inbox, ordered.Options{
		MaxInFlight: w.maxInFlight(), MaxInFlightBytes: c.MaxInFlightBytes, AckTimeout: c.AckTimeout, Single: w.single,
	})
	w.publisher.Open(nil, &publish.Tail{Stream: w.res.Bucket})
	w.openStreams = map[*publish.Stream]bool{}
}

// openStream lets the publisher send to a stream. Each is opened when it is first needed, because there may be one for each outbox.
func (w *worker) openStream(s *publish.Stream) {
	if !w.openStreams[s] {
		w.openStreams[s] = true
		w.publisher.Open(nil, &publish.Tail{Stream: s})
	}
}

func (w *worker) close() {
	source.CloseSQL(context.Background(), w.sql)
	if w.lookup != nil {
		w.lookup.Close()
	}
	if w.acks != nil {
		if err := w.acks.Close(); err != nil {
			w.res.Log.Debug("acknowledgements closed with an error", "error", err)
		}
	}
}
