package accept

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// gapAfter returns the rows that the slot has not delivered since a checkpoint. drifted means that the publication was altered. It returns nil if
// there are none, or if cp is nil. The rows after a lost slot are left to findWholeGap and to the replay.
func gapAfter(cp *publish.Checkpoint, srv *history.Server, drifted bool) *missing.Gap {
	if cp == nil {
		return nil
	}

	gap := records.GapAfter(cp, srv.Horizon(cp), "")
	switch {
	case drifted:
		gap.Why = missing.Altered
		// The catalog can be read, because the drift was found by comparing with it.
		if good, _ := history.CatalogOf(cp); good != nil && !good.At.IsZero() && good.At.Before(gap.Since) { // other outboxes were published for a moment longer
			gap.Since = good.At
		}
	case cp.Phase != "": // the next copy or replay reads the tables
		return nil
	case !history.Relate(cp, srv).OfDatabase():
		gap.Why = missing.Replaced
	case cp.Confirmable < srv.Confirmed:
		gap.Why = missing.SlotAhead
	default:
		return nil
	}
	return &gap
}

// Gap describes the gap that Apply opens, or returns "".
func (a *Acceptance) Gap() string {
	if a.gap == nil {
		return ""
	}
	return a.gap.String()
}

// WholeGap returns the rows that a recovery looks for besides those of the open gap, or nil.
func (a *Acceptance) WholeGap() *missing.Gap { return a.whole }

// findWholeGap sets a.whole to a.gap plus what a lost slot has not delivered, and what the streams have lost. cp may be nil, and then a.gap is nil
// too.
func (a *Acceptance) findWholeGap(ctx context.Context, cp *publish.Checkpoint, srv *history.Server, streams []history.Stream) error {
	a.whole = a.gap

	slotWasLost := a.NoSlot != nil || (a.State.Phase == incident.Replaying && !a.State.SlotIntact)
	wasStreaming := cp != nil && a.State.Phase != incident.FirstStart
	if slotWasLost && wasStreaming {
		a.whole = records.LostSlotGap(cp, srv.Horizon(cp)).With(a.whole)
	}

	// Without slot and checkpoint, only the streams can show up to when rows were published.
	noTrace := false
	if cp == nil && a.NoSlot != nil {
		since, err := earlier.In(a.source, a.conn).LastPublished(ctx)
		if err != nil {
			return err
		}
		noTrace = since.IsZero()
		if !noTrace {
			a.whole = &missing.Gap{Why: missing.HistoryLost, Since: since}
		}
	}

	parkedRowsAreLost := cp == nil || slices.ContainsFunc(streams, isLostBucket)
	for _, st := range streams {
		if st.Name == publish.ParkedStream {
			continue
		}
		untrimmed := st.Fingerprint.First <= 1
		mayBeRecreated := cp == nil && st.Last == 0
		switch {
		case st.Lost != nil:
			a.addLoss(st.Name, a.lossOf(st.Lost, untrimmed))
		case noTrace || mayBeRecreated:
			a.addLoss(st.Name, missing.Loss{Whole: true})
		case parkedRowsAreLost && untrimmed && a.expectsEveryRow(st.Name): // a row that was parked may be older than the first message
			a.addLoss(st.Name, missing.Loss{Whole: true})
		}
	}
	return nil
}

func isLostBucket(st history.Stream) bool { return st.Name == publish.ParkedStream && st.Lost != nil }

// publishesOldRows reports whether the first start publishes the rows that it finds in the outboxes.
func (a *Acceptance) publishesOldRows() bool {
	return a.source.Polls() || a.source.Config.Slot.Snapshot != "skip"
}

// expectsEveryRow reports whether every row of a stream's outboxes was to be published, also those from before the first start.
func (a *Acceptance) expectsEveryRow(stream string) bool {
	takenOver := slices.ContainsFunc(a.source.Outboxes, func(o *source.Outbox) bool { return o.StreamName == stream && o.TakesOver() })
	return a.publishesOldRows() && !takenOver
}

// lossOf returns the rows that a loss concerns. untrimmed means that the stream is missing now, or begins at sequence 1.
// A later verify expects every row in such a stream, so rows of any age have to be restored.
func (a *Acceptance) lossOf(lost *publish.LostError, untrimmed bool) missing.Loss {
	fromTheStart := lost.From <= 1 || untrimmed
	return missing.Loss{Since: lost.After, Whole: fromTheStart && a.publishesOldRows()}
}

func (a *Acceptance) addLoss(stream string, loss missing.Loss) {
	gap := missing.Gap{Why: missing.NATSLost, Losses: map[string]missing.Loss{stream: loss}}
	if a.whole == nil {
		a.whole = &gap
		return
	}
	a.whole = a.whole.With(&gap)
}

// findDoubted returns the outboxes whose unpublished rows a gap may miss, because it can only estimate them. cp may be nil.
// Naming too many is safe: it only makes tidegate maintain keep their rows. See recordDoubts.
func (a *Acceptance) findDoubted(cp *publish.Checkpoint, srv *history.Server) []*source.Outbox {
	known, err := history.CatalogOf(cp)
	if err != nil || cp == nil || srv.Horizon(cp).XID == 0 {
		return a.source.Kept()
	}

	mayBeRestored := srv.NoSlot && a.server.Differs(cp) // a restored backup has no slot, and uses transaction ids again
	if mayBeRestored {
		return a.source.Kept()
	}
	added := unsent.Added(a.source, known)
	return slices.DeleteFunc(a.source.Kept(), func(o *source.Outbox) bool { return !added[o] })
}
