package accept

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// gapAfter returns the rows that the slot has not delivered since a checkpoint, which may be nil. It returns nil if there are none.
// Without a slot, the checkpoint's horizon shows them to the replay.
func gapAfter(cp *publish.Checkpoint, srv *history.Server, drifted bool) *missing.Gap {
	if cp == nil {
		return nil
	}
	gap := records.GapAfter(cp, srv.Horizon(cp), "")
	switch {
	case drifted:
		gap.Why = missing.Altered
		if good := drift.LastGood(cp); !good.IsZero() && good.Before(gap.Since) { // other outboxes were published for a moment longer
			gap.Since = good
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

func (a *Acceptance) recordGap(ctx context.Context, gap *missing.Gap) error {
	if gap == nil {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if _, err := a.conn.EnsureParkedBucket(ctx, a.source.Replicas(), false, parking.Prefixes(a.Source)...); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return records.Of(a.source, a.conn).RecordGap(ctx, gap)
}

// WholeGap returns the rows that a recovery looks for besides those of the open gap, or nil.
func (a *Acceptance) WholeGap() *missing.Gap { return a.whole }

// findWholeGap adds to the gap what a lost slot has not delivered, and what the streams have lost. cp may be nil.
func (a *Acceptance) findWholeGap(ctx context.Context, cp *publish.Checkpoint, srv *history.Server, streams []history.Stream) error {
	a.whole = a.gap
	if cp != nil && a.State.Phase != incident.FirstStart && (a.NoSlot != nil || a.State.Phase == incident.Replaying) {
		a.whole = records.LostSlotGap(cp, srv.Horizon(cp)).With(a.whole)
	}
	unknown := false // nothing shows which rows were published
	if cp == nil && a.NoSlot != nil {
		since, err := earlier.In(a.source, a.conn).LastPublished(ctx)
		if err != nil {
			return err
		}
		if unknown = since.IsZero(); !unknown {
			a.whole = &missing.Gap{Why: missing.HistoryLost, Since: since}
		}
	}
	forgot := cp == nil || slices.ContainsFunc(streams, func(st history.Stream) bool { return st.Name == publish.ParkedStream && st.Lost != nil })
	for _, st := range streams {
		switch {
		case st.Name == publish.ParkedStream:
		case st.Lost != nil:
			a.addLoss(st.Name, a.lossOf(st.Lost, st.Fingerprint.First <= 1))
		case unknown, cp == nil && st.Last == 0:
			a.addLoss(st.Name, missing.Loss{Whole: true})
		case forgot && st.Fingerprint.First <= 1 && a.expectsEveryRow(st.Name): // a row that was parked may be older than the first message
			a.addLoss(st.Name, missing.Loss{Whole: true})
		}
	}
	return nil
}

// expectsEveryRow reports whether every row of a stream's outboxes was to be published, also those from before the first start.
func (a *Acceptance) expectsEveryRow(stream string) bool {
	return (a.source.Polls() || a.source.Config.Slot.Snapshot != "skip") &&
		!slices.ContainsFunc(a.source.Outboxes, func(o *source.Outbox) bool { return o.StreamName == stream && o.TakesOver() })
}

// lossOf returns the rows that a loss concerns. untrimmed means that the stream is missing now, or begins at sequence 1. If such a stream has
// lost its first message, a later verify expects every row in it.
func (a *Acceptance) lossOf(lost *publish.LostError, untrimmed bool) missing.Loss {
	return missing.Loss{Since: lost.After, Whole: (lost.From <= 1 || untrimmed) && (a.source.Polls() || a.source.Config.Slot.Snapshot != "skip")}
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
func (a *Acceptance) findDoubted(cp *publish.Checkpoint, srv *history.Server) []*source.Outbox {
	if cp == nil || srv.Horizon(cp).XID == 0 {
		return a.source.Kept()
	}
	mayBeRestored := srv.NoSlot && a.server.Differs(cp)
	return slices.DeleteFunc(a.source.Kept(), func(o *source.Outbox) bool { return !mayBeRestored && !unsent.IsNew(cp, o) })
}

// recordDoubts keeps tidegate maintain from deleting the present rows of these outboxes without further proof.
func (a *Acceptance) recordDoubts(ctx context.Context) error {
	if len(a.doubted) == 0 {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	return (&unsent.Recorder{Source: a.source, NATS: a.conn, SQL: sql, Replaced: a.replaced}).Doubt(ctx, a.doubted)
}

// forgetDismissal lets verify expect every row again after a stream has lost messages. An earlier dismissal did not concern those.
func (a *Acceptance) forgetDismissal(ctx context.Context) error {
	if !slices.ContainsFunc(a.State.Divergences, func(i incident.Incident) bool { return i.Kind == incident.StreamLost }) {
		return nil
	}
	store := records.Of(a.source, a.conn)
	if at, err := store.DismissedAt(ctx); err != nil || at.IsZero() {
		return err
	}
	return store.RecordDismissal(ctx, time.Time{}, nil)
}
