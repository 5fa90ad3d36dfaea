package pipeline

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// insertion is what the receiver keeps of an outbox row besides its values, while the row waits in the window for its updates.
type insertion struct {
	binding *tableBinding
	at      event.Position
	// behind holds the changes of other tables up to the next outbox row. All are passed on in the order of the WAL, on which the positions
	// and the geometries of events depend.
	behind []follower
}

// follower is the row of a published table, or else the change of a feature.
type follower struct {
	row      *inflight.Row
	features *tableBinding
	change   *decoder.Message
}

// update merges an update of an outbox into the row, if the open transaction has inserted that. tooLarge is as in merge.Window.Update.
func (r *receiver) update(b *tableBinding, m *decoder.Message, tooLarge error) {
	r.window.Update(b.merged, m, tooLarge, func(in *insertion) { in.binding = b })
}

// addInOrder is add for a row that does not wait in the window itself.
func (r *receiver) addInOrder(row *inflight.Row) {
	if last := r.window.Last(); last != nil {
		last.Tag.behind = append(last.Tag.behind, follower{row: row})
		return
	}
	r.add(row)
}

// followInOrder is follow, once the outbox rows before the change have left the window.
func (r *receiver) followInOrder(b *tableBinding, m *decoder.Message) {
	r.window.Count(merge.Size(m.Old) + merge.Size(m.New))
	last := r.window.Last()
	if last == nil {
		r.follow(b, m)
		return
	}
	kept := &decoder.Message{Kind: m.Kind, OldKind: m.OldKind, Old: m.Old.Clone(), New: m.New.Clone()}
	last.Tag.behind = append(last.Tag.behind, follower{features: b, change: kept})
}

// follow gives the change of a feature to the events of its transaction.
func (r *receiver) follow(b *tableBinding, m *decoder.Message) {
	for _, columns := range b.features {
		r.pending = r.geometry.Change(r.pending, columns, m)
	}
}

// release passes on an outbox row that leaves the window, and the changes behind it.
func (r *receiver) release(held *merge.Row[insertion]) {
	r.addEvent(held.Tag.binding, held.Tag.at, held.Values, held.TooLarge)
	for _, f := range held.Tag.behind {
		if f.row != nil {
			r.add(f.row)
		} else {
			r.follow(f.features, f.change)
		}
	}
}

// addEvent turns the values of an outbox row into a row, unless outboxes[].only excludes them or the checkpoint covers the position. For
// example, if the checkpoint's position is index 1 of a transaction with four inserts, indexes 0 and 1 are skipped here, and 2 and 3 are
// passed on. If the stream has stored index 2 after the checkpoint was saved, Preparer.SkipStored skips that row later.
//
// With tooLarge, the row cannot be published, so that the loop parks it.
func (r *receiver) addEvent(b *tableBinding, at event.Position, values decoder.Tuple, tooLarge error) {
	if !b.selects(values) {
		r.metrics.Filtered.Inc()
		return
	}
	stored := at.Compare(r.storedUpTo) <= 0
	if stored {
		r.metrics.Skipped.Inc()
		// A stored row of the transaction in which the checkpoint lies is still needed if it has a geometry: the same
		// feature's next event in that transaction must know where the feature was before. So the row goes to
		// TxGeometry, which notes the geometry and then drops the row.
		if b.outbox.FeatureTable == nil || at.Commit != r.storedUpTo.Commit {
			return
		}
	}

	rec := inflight.Record{
		Outbox: b.outbox, Binding: b.binding, Values: b.complete(values), Unreadable: b.drift,
		Origin: inflight.Origin{Position: at, CommittedAt: r.begin.CommitTime, XID: r.begin.XID},
	}
	switch {
	case tooLarge != nil && b.drift != nil:
		rec.Unreadable = fmt.Errorf("%w; %w", b.drift, tooLarge)
	case tooLarge != nil:
		rec.Unreadable = tooLarge
	}
	row := r.pool.Row(rec)
	row.Pub.Done = stored
	r.add(row)
}

// recordStale reports a row whose event lacks an update. The receiver calls it before the transaction's milestone, so that the
// slot sends the transaction again if the record cannot be written.
func (s *Session) recordStale(ctx context.Context, row merge.Stale) error {
	s.Log.Error("a row was updated by the transaction that inserted it, too late for its event",
		"table", row.Outbox, "id", row.ID, "changed", row.Changed, "hint", records.StaleHint)
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	err := records.Of(s.source(), s.nats()).Under(slotlock.None).ChangeVerified(ctx, row.Outbox, func(v records.Verified) records.Verified {
		v.Stale = records.Stale{ID: row.ID, Changed: row.Changed, FoundAt: time.Now()}
		return v
	})
	return kvrecord.UnlessDamaged(err) // which is reported anyway
}
