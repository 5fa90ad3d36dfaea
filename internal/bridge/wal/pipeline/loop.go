// Package pipeline carries rows from the replication slot to JetStream. Each row passes through three goroutines of a
// Session, which queues connect:
//
//   - receiver turns messages of the replication stream into rows;
//   - transformer looks geometries up, and fills subject, headers and body;
//   - publishLoop publishes rows, saves the checkpoint, and confirms an LSN to PostgreSQL.
//
// internal/README.md lists the files in reading order. The main loop is publishLoop, in this file.
package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

// publishLoop is the main loop of a session. Only its goroutine uses the publisher, the tracker and the checkpoint, so
// they need no locks. It returns the error that ends the session, or the cause of ctx.
func (s *Session) publishLoop(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		// 1. Wait for work: acknowledgements, transformed rows, a finished background job, a NATS connection change, or
		// a tick.
		var err error
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case m := <-s.acks.C:
			err = s.handleAcks(m, time.Now())
		case <-s.routed.Ready:
			s.dispatchRows(time.Now())
		case apply := <-s.results:
			err = apply(time.Now())
		case <-s.link().Changed:
			err = s.linkChanged(time.Now())
		case <-ticker.C:
			s.report(time.Now())
		}
		if err != nil {
			return err
		}

		s.notifySaved()
		if c := s.receiver.copier; c != nil {
			c.Step()
		}
		now := time.Now()

		// 2. Send as many messages as the limits on messages in flight allow, in order within each aggregate. Also
		// detect acknowledgements that are overdue.
		if err := s.Publisher.Tick(now); err != nil {
			if err := s.notSent(err, now); err != nil {
				return err
			}
		}

		// 3. Find the LSN up to which all rows are stored or parked. Pause or resume the receiver.
		s.tracker.advance()
		s.applyBackpressure()

		// 4. Confirm an LSN to PostgreSQL, which may then discard the WAL before it.
		s.confirm()

		// 5. Start the background jobs that are due: save the checkpoint, find out whether messages with an unknown
		// outcome were stored, park and release rows.
		s.startCheckpoint(now)
		s.startReconcile(now)
		s.retryBlocked(now)
		s.parker.Step(now)
	}
}

// confirm tells PostgreSQL up to which LSN it may discard WAL. This is the only place that confirms an LSN.
func (s *Session) confirm() {
	known := evidence{
		finished:      s.tracker.confirmable,
		saved:         s.saved.Confirmable,
		checked:       s.o.Postgres.Drift.SafeLSN(),
		lossSuspected: s.streamChecker.Suspected(),
	}
	if lsn := known.confirmable(); lsn > 0 {
		s.replication.Confirm(lsn)
	}
}

// evidence is all that decides which LSN is confirmed.
type evidence struct {
	// finished is the LSN up to which every transaction is stored or parked.
	finished decoder.LSN
	// saved is the LSN up to which the checkpoint in NATS records that progress.
	saved decoder.LSN
	// checked is the LSN up to which the slot is known to have left out no row. The drift check shows that: it looks
	// for changes of publication or tables after which PostgreSQL would silently stop sending rows.
	checked decoder.LSN
	// lossSuspected means that NATS may have lost messages, so that their WAL may be needed again.
	lossSuspected bool
}

// confirmable returns the highest LSN that is finished, saved and checked, or 0 if nothing may be confirmed. For
// example, if rows are stored up to LSN 900, the checkpoint records 800, and the drift check has reached 850, the
// result is 800.
func (e evidence) confirmable() decoder.LSN {
	if e.lossSuspected {
		return 0
	}
	return min(e.finished, e.saved, e.checked)
}

// dispatchRows takes rows and milestones (LSNs that may be confirmed after the rows before them) from the transformer,
// in order. If a row has to be parked while park.max_rows rows are parked already, the row waits in s.blocked, and so
// do all items behind it. Only rows with OutOfOrder pass: they do not come from the slot, and some of them are parked
// rows whose release makes room.
func (s *Session) dispatchRows(now time.Time) {
	items := s.routed.Take(s.spare)
	s.spare = items
	for _, it := range items {
		switch {
		case it.Row != nil && it.Row.Pub.OutOfOrder:
			s.parker.TakeOutOfOrder(it.Row, now)
		case len(s.blocked) > 0 || !s.dispatch(it, now):
			s.blocked = append(s.blocked, it)
		}
	}
}

// dispatch adds a row or a milestone to the tracker, and publishes, skips or parks the row. It returns false if the row
// has to be parked and park.max_rows is reached. The row is not added then, and the caller must dispatch the same item
// again before any later item. For a row of a published table the result is always true, because such a row can wait in
// its table's own queue: see barrier.
func (s *Session) dispatch(it inflight.Item, now time.Time) bool {
	r := it.Row
	if r != nil {
		s.parker.Arrived(r, now)
	}
	switch {
	case r == nil:
		s.tracker.addMilestone(it.Milestone, it.LastCommit)
		s.dispatched.Store(max(s.dispatched.Load(), uint64(it.Milestone)))
	case r.Pub.Done || s.parker.IsParked(r):
		stream := r.Pub.Stream
		if !r.Pub.Done { // an earlier session has parked it
			stream = s.bucket
			r.Pub.Done = true
		}
		r.Number = s.tracker.addRow(r.Event.CommittedAt)
		s.Publisher.Skip(stream, r.Pub.Position)
		s.FinishRow(r)
	case r.Outbox != nil && r.Outbox.Changes != nil:
		s.dispatchChange(r, now)
	case r.Unpublishable != nil || s.parker.MustWait(r):
		isLost := r.Event.Late == event.LateRepair // like a requested row, it passes the limit, because all bridges wait for the recovery
		if s.parker.IsFull() && !isLost {
			return false
		}
		r.Number = s.tracker.addRow(r.Event.CommittedAt)
		s.Publisher.Reserve(&r.Pub)
		s.parker.Park(r, now)
	default:
		r.Number = s.tracker.addRow(r.Event.CommittedAt)
		s.Publisher.Add(&r.Pub, now)
	}
	return true
}

// retryBlocked tries again the rows that could not go on: the rows in s.blocked, which lacked room to be parked, and
// the rows in the queue of a published table (see barrier). While a row still lacks room to be parked, the bridge
// reports that as a problem.
func (s *Session) retryBlocked(now time.Time) {
	for len(s.blocked) > 0 && s.dispatch(s.blocked[0], now) {
		s.blocked = s.blocked[1:]
		if len(s.blocked) == 0 {
			s.blocked = nil
		}
	}
	fullAtBarrier := s.admitWaiting(now)
	full := fullAtBarrier || len(s.blocked) > 0
	if wasFull := s.parkingFull.Swap(full); full || wasFull {
		s.Resources.ShowParkingFull(full)
	}
}

// FinishRow records that a row is stored or parked, and frees its memory, even if earlier rows are still unfinished.
// The loop calls it exactly once for each row. FinishRow does not tell the publisher, so the caller must. r goes back
// to the pool, and must not be used afterwards.
func (s *Session) FinishRow(r *inflight.Row) {
	if !r.Pub.OutOfOrder { // the tracker does not hold rows that are published out of order
		s.tracker.finishRow(r.Number)
	}
	if r.Admitted {
		s.barriers[r.Outbox].open--
	}
	if copied, ok := r.Owner.(CopiedRows); ok {
		copied.Finished(r)
	}
	// Count down first: budget.Finish may wake the transformer, which must then see the new count.
	if r.Unfinished != nil {
		r.Unfinished.Add(-1)
	}
	s.budget.Finish(r.Pub.Size)
	s.Resources.Pool.Put(r)
}

// enoughReady is the number of aggregates with a row ready to send at which the receiver pauses.
const enoughReady = 256

const (
	// enoughWaiting is the number of unsent rows that suffices to fill batches. With that many, the receiver pauses,
	// but only while the publisher is busy.
	enoughWaiting = 4096
	// enoughSent is the number of messages in flight from which the publisher counts as busy.
	enoughSent = 32
	// manySent replaces enoughSent while some rows wait for a stream that refuses messages or lacks a consumer. Those
	// rows inflate the count of unsent rows, and must not pause the rows of other streams so soon.
	manySent = 512
)

// applyBackpressure pauses the receiver while the publisher has enough to do. An aggregate is ready if its next row
// only waits for room to be sent. With publish.max_in_flight of 256 or more, the first case that applies decides:
//
//   - 256 aggregates are ready: the receiver pauses.
//   - 4096 rows are unsent, and many messages are in flight: the receiver pauses.
//   - At most 128 aggregates are ready: the receiver resumes.
//   - Otherwise the receiver stays paused or running, as it was.
//
// So 5000 rows behind one slow aggregate do not pause the receiver while little else is in flight, and the rows of
// other aggregates are still read.
func (s *Session) applyBackpressure() {
	window := min(s.Resources.Config.Publish.MaxInFlight, enoughReady)
	sent, _ := s.Publisher.InFlight()
	busy := sent >= manySent || (sent >= enoughSent && !s.Publisher.Stalled())
	ready := s.Publisher.Ready()
	switch {
	case ready >= window:
		s.receiver.saturated.Store(true)
	case busy && s.Publisher.Waiting()-s.Publisher.ReadyBulk() >= enoughWaiting:
		s.receiver.saturated.Store(true)
	case ready <= window/2:
		wasPaused := s.receiver.saturated.Swap(false)
		if wasPaused {
			s.replication.Wake()
		}
	}
}
