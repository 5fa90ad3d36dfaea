package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Load reads the bucket before the first row of a session, and finishes what an earlier session was interrupted in. A released row stays in
// s.rows only so that IsParked can skip it. It is left out if the slot does not send it again, or if its stream may have lost it.
func (s *Parker) Load(ctx context.Context) error {
	var rows []*parking.Row
	saved := s.session.Saved()
	err := s.session.ConfirmLoss(ctx, func(ctx context.Context) (err error) {
		rows, err = parking.ReadRows(ctx, s.res.Conn, s.res.Bucket, s.res.Config.Source.Name, &saved)
		return err
	})
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	for _, r := range rows {
		if r.State == parking.Released && (s.mayHaveLost(r) || bucket.IsPassed(r, &saved)) {
			continue
		}
		kept := &parkedRow{Row: r}
		s.rows[r.Name] = kept
		if r.Position.Compare(s.resentUpTo) > 0 {
			s.resentUpTo = r.Position
		}
		if r.State.Unresolved() {
			s.reopen(kept)
		}
		if r.State == parking.Discarded && r.Revision > saved.Parked.Upto {
			s.discarded(r)
		}
	}

	s.room.Refresh(ctx, s.res, nil)
	now := time.Now()
	for _, kept := range s.rows {
		// An earlier session may have published the row, and was killed before it recorded that.
		if kept.State.Unresolved() && s.isStored(kept.Row) {
			s.resolve(kept, parking.Released, now)
		}
	}
	for _, q := range s.queues {
		// The configuration may have been corrected, so the first row is retried without a command.
		if q.ofUnreadableTable() {
			q.rows[0].request = &activeRequest{}
		}
		s.advanceQueue(q, now)
	}

	if saved.Phase == "" {
		s.session.Spawn(func(ctx context.Context) {
			if err := bucket.RemoveOld(ctx, s.res, &saved, time.Now()); err != nil && ctx.Err() == nil {
				s.session.Log.Warn("cannot remove old entries from the bucket of parked rows", "error", err)
			}
		})
	}
	return s.resumeRequests(ctx)
}

// Checkpoint returns what the next session must find in the bucket. Rows is a lower bound. It leaves out the rows that are still being
// written, and the busy ones, which the bucket may have as resolved already.
func (s *Parker) Checkpoint() publish.Parked {
	p := publish.Parked{Upto: s.session.Publisher.Highest(s.res.Bucket).Seq}
	for _, q := range s.queues {
		for _, kept := range q.rows {
			if !kept.busy {
				p.Rows++
			}
		}
	}
	return p
}

// reopen adds an unresolved row to its queue.
func (s *Parker) reopen(kept *parkedRow) {
	key := kept.Aggregate
	if key == "" {
		key = kept.Name
	}
	q := s.queues[key]
	if q == nil {
		q = s.newQueue(s.res.Source.Outbox(kept.Table), kept.Aggregate, kept.Name)
	}
	kept.queue = q
	q.rows = append(q.rows, kept)
	s.count++
}

// mayHaveLost reports whether the stream may have lost the event of a released row. If so, only reading the stream shows whether
// it has the event.
func (s *Parker) mayHaveLost(r *parking.Row) bool {
	o := s.res.Source.Outbox(r.Table)
	if s.session.IsReplay() {
		return true
	}
	return o != nil && s.session.Saved().Lost[o.Stream.Name] > 0
}

// isStored reports whether the row's stream has its event. It returns false if that cannot be told, and the row then stays parked. Only
// Load may call it: see Session.IsStored.
func (s *Parker) isStored(p *parking.Row) bool {
	r := inflight.Row{Outbox: s.res.Source.Outbox(p.Table), Parked: true}
	if r.Outbox == nil || p.Key == "" {
		return false
	}
	r.Pub.Position, r.Pub.OutOfOrder = p.Position, true
	r.Event = event.Event{Table: r.Outbox.Table, ID: []byte(p.ID), Key: []byte(p.Key), Late: p.Late, Run: p.Run}
	if p.AggregateID != "" {
		r.Event.AggregateType, r.Event.AggregateID = []byte(p.AggregateType), []byte(p.AggregateID)
	}
	return s.session.IsStored(&r)
}
