package parker

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/inflight"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Load reads the bucket before the first row of a session, and finishes what an earlier session was interrupted in.
func (s *Parker) Load(ctx context.Context) error {
	var rows []*parking.Row
	saved := s.Saved()
	err := s.ConfirmLoss(ctx, func(ctx context.Context) (err error) {
		rows, err = parking.ReadRows(ctx, s.Resources.Bucket, s.Resources.Config.Source.Name, &saved)
		return err
	})
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	for _, r := range rows {
		if r.State == parking.Released && (s.mayHaveLost(r) || isOld(r, &saved)) {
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
	}
	now := time.Now()
	for _, kept := range s.rows {
		if kept.State.Unresolved() && s.isStored(kept.Row) { // published by a session that was killed before it recorded that
			s.resolve(kept, parking.Released, now)
		}
	}
	for _, q := range s.queues {
		if q.table { // the configuration may have been corrected
			q.rows[0].request = &activeRequest{}
		}
		s.advanceQueue(q, now)
	}
	if saved.Phase == "" {
		s.Spawn(func(ctx context.Context) {
			if err := (resources{s.Resources}).removeOld(ctx, &saved, time.Now()); err != nil && ctx.Err() == nil {
				s.Log.Warn("cannot remove old entries from the bucket of parked rows", "error", err)
			}
		})
	}
	return s.resumeRequests(ctx)
}

// Checkpoint returns what the next session must find in the bucket.
func (s *Parker) Checkpoint() publish.Parked {
	p := publish.Parked{Upto: s.Publisher.Highest(s.Resources.Bucket).Seq}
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
		q = s.newQueue(s.Resources.Outbox(kept.Table), kept.Aggregate, kept.Name)
	}
	kept.queue, q.rows = q, append(q.rows, kept)
	s.count++
}

// isOld reports whether the slot does not send a released row again. During an initial copy the tables are read again, and all released rows
// must be recognized.
func isOld(r *parking.Row, saved *publish.Checkpoint) bool {
	return saved.Phase == "" && r.Position.Compare(saved.Position) <= 0
}

// mayHaveLost reports whether the stream may have lost the event of a released row. If so, only reading the stream shows whether
// it has the event.
func (s *Parker) mayHaveLost(r *parking.Row) bool {
	o := s.Resources.Outbox(r.Table)
	return s.IsReplay() || o != nil && s.Saved().Lost[o.Stream.Name] > 0
}

// isStored reports whether the row's stream has its event.
func (s *Parker) isStored(p *parking.Row) bool {
	r := inflight.Row{Outbox: s.Resources.Outbox(p.Table), Parked: true}
	if r.Outbox == nil || p.Key == "" {
		return false
	}
	r.Pub.Position, r.Pub.OutOfOrder = p.Position, true
	r.Event = event.Event{Table: r.Outbox.Table, ID: []byte(p.ID), Key: []byte(p.Key), Run: p.Run}
	if p.AggregateID != "" {
		r.Event.AggregateType, r.Event.AggregateID = []byte(p.AggregateType), []byte(p.AggregateID)
	}
	return s.IsStored(&r)
}

// answeredFor is how long an answer stays in the bucket, so that the command can read it.
const answeredFor = time.Hour

// removeOld removes entries from the bucket that are not needed any more: released rows that the slot does not send again, parts
// of rows that are resolved, and old requests with their answers. If it is interrupted, the next session removes the rest.
func (b resources) removeOld(ctx context.Context, saved *publish.Checkpoint, now time.Time) error {
	source := b.Config.Source.Name
	unresolved, answered := map[string]bool{}, map[string]bool{}
	var old []*publish.Message
	for _, kind := range []struct {
		pattern string
		isOld   func(*publish.Message) bool
	}{
		{parking.Rows(source), func(e *publish.Message) bool {
			r, ok := parking.Read(source, e)
			if ok && (r.State.Unresolved() || r.CheckState() != nil) {
				unresolved[r.Name] = true
			}
			return ok && r.State == parking.Released && isOld(r, saved) && (!b.Polls() || now.Sub(e.At) > answeredFor)
		}},
		{parking.Parts(source), func(e *publish.Message) bool { return !unresolved[parking.PartOf(source, e.Key())] }},
		{parking.Answers(source), func(e *publish.Message) bool {
			isOld := parking.IsDone(e) && now.Sub(e.At) > answeredFor
			answered[e.Key()] = isOld
			return isOld
		}},
		{parking.Requests(source), func(e *publish.Message) bool { return answered[parking.AnswerKey(source, e.Seq)] }},
	} {
		for e, err := range b.Bucket.ReadKeys(ctx, kind.pattern) {
			if err != nil {
				return err
			}
			isOld := kind.isOld(e) // called for every entry, because later kinds depend on it
			// Entries after the checkpoint may still be in use, and the newest one is needed to recognize the bucket.
			if isOld && e.Seq < saved.Parked.Upto {
				e.Header = nil // only key and sequence are needed, and the removal of many entries takes long
				old = append(old, e)
			}
		}
	}
	for _, e := range slices.Backward(old) { // a request before its answer: without the answer it would be carried out again
		if err := b.Conn.Purge(ctx, e.Key(), e.Seq); err != nil {
			return err
		}
	}
	return nil
}
