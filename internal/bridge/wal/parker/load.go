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

// Load reads the bucket before the first row of a session, and rebuilds the queues. It also finishes interrupted work: it records rows
// as released whose messages are in their streams, and resumes the open requests of commands.
//
// A released row is loaded only so that IsParked skips it when the slot sends it again. It is left out in two cases. If the checkpoint
// has passed the row, it does not arrive again. If its stream may have lost the message, the row must not be skipped unchecked.
func (p *Parker) Load(ctx context.Context) error {
	var rows []*parking.Row
	saved := p.session.Saved()
	err := p.session.ConfirmLoss(ctx, func(ctx context.Context) (err error) {
		rows, err = parking.ReadRows(ctx, p.res.Conn, p.res.Bucket, p.res.Config.Source.Name, &saved)
		return err
	})
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	for _, r := range rows {
		if r.State == parking.Released && (p.mayHaveLost(r) || bucket.IsPassed(r, &saved)) {
			continue
		}
		kept := &parkedRow{Row: r}
		p.rows[r.Name] = kept
		if r.Position.Compare(p.resentUpTo) > 0 {
			p.resentUpTo = r.Position
		}
		if r.State.Unresolved() {
			p.reopen(kept)
		}
		if r.State == parking.Discarded && r.Revision > saved.Parked.Upto {
			p.discarded(r)
		}
	}

	p.room.Refresh(ctx, p.res, nil)
	now := time.Now()
	for _, kept := range p.rows {
		// The stream has the row's message, so an earlier session has published the row, and was killed before it recorded that. Record it
		// now, and do not publish the row again.
		if kept.State.Unresolved() && p.isStored(kept.Row) {
			p.resolve(kept, parking.Released, now)
		}
	}
	for _, q := range p.queues {
		for _, kept := range q.rows {
			// These rows were parked because their outbox did not fit the configuration. That may have been corrected since, so each session
			// retries them once, without a command.
			if kept.State == parking.Parked && (q.ofUnreadableTable() || kept.Unmapped) {
				kept.request = &activeRequest{}
			}
		}
		p.advanceQueue(q, now)
	}

	if !saved.IsCopying() {
		p.session.Spawn(func(ctx context.Context) {
			if err := bucket.RemoveOld(ctx, p.res, &saved, time.Now()); err != nil && ctx.Err() == nil {
				p.session.Log.Warn("cannot remove old entries from the bucket of parked rows", "error", err)
			}
		})
	}
	return p.resumeRequests(ctx)
}

// Checkpoint returns what the next session must find in the bucket. If that session finds fewer rows, it stops and reports a loss. So
// Rows must never be too high. It leaves out rows that are still being written. It also leaves out rows that are being released or
// discarded, because the bucket may have stored their new state already.
func (p *Parker) Checkpoint() publish.Parked {
	parked := publish.Parked{Upto: p.session.Publisher.Highest(p.res.Bucket).Seq}
	for _, q := range p.queues {
		for _, kept := range q.rows {
			if !kept.busy {
				parked.Rows++
			}
		}
	}
	return parked
}

// reopen puts an unresolved row that Load has read back into its queue, and creates the queue if this is its first row.
func (p *Parker) reopen(kept *parkedRow) {
	key := kept.Aggregate
	if key == "" {
		key = kept.Name
	}
	q := p.queues[key]
	if q == nil {
		q = p.newQueue(p.res.Source.Outbox(kept.Table), kept.Aggregate, kept.Name)
	}
	q.insert(kept)
	p.byKey[kept.rowKey()] = kept
	p.count++
}

// mayHaveLost reports whether the message of a released row may be missing from its stream. That is so during a replay, and after an
// operator has accepted that the stream lost messages. The state "released" then proves nothing. If the row arrives again and were
// skipped for that state, its event would stay missing.
func (p *Parker) mayHaveLost(r *parking.Row) bool {
	o := p.res.Source.Outbox(r.Table)
	if p.session.IsReplay() {
		return true
	}
	return o != nil && p.session.Saved().Lost[o.Stream.Name] > 0
}

// isStored reports whether the stream already has the message of an unresolved row. That happens if a session crashed after it published
// the row, and before it recorded that. A wrong true would drop the row unpublished. So the result is false if the row cannot be looked
// for: its table is not configured, or it has no key. Only Load may call it: see Session.IsStored.
func (p *Parker) isStored(entry *parking.Row) bool {
	r := inflight.Row{Outbox: p.res.Source.Outbox(entry.Table), Parked: true}
	if r.Outbox == nil || entry.Key == "" {
		return false
	}
	r.Pub.Position, r.Pub.OutOfOrder = entry.Position, true
	r.Event = event.Event{Table: r.Outbox.Table, ID: []byte(entry.ID), Key: []byte(entry.Key), Late: entry.Late, Run: entry.Run}
	if entry.AggregateID != "" {
		r.Event.AggregateType, r.Event.AggregateID = []byte(entry.AggregateType), []byte(entry.AggregateID)
	}
	return p.session.IsStored(&r)
}
