package repair

import (
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

// Outcome is all that decides what a repair may record.
type Outcome struct {
	Purpose Purpose
	Window  missing.Window
	// Open is the gap that was open at the comparison, or nil.
	Open *records.OpenGap
	// Partial means that an outbox, or the rows from before the gap, were not compared.
	Partial bool
	// Dismiss is the operator's choice that a recovery leaves out for good the rows that it does not publish.
	Dismiss bool

	// Missing counts the rows that the streams still lack, and Refused those that could not be published. A refused row that is parked is
	// not missing.
	Missing, Refused int64
	// LeftOut counts the rows that the streams lack, and that were not published because they may have been published before.
	LeftOut int64
}

// ClosesGap reports whether the repair has done all that a gap is open for. No other code decides that.
func (o Outcome) ClosesGap() bool {
	w := o.Window
	// An operator who names the start of the window has decided about the rows in doubt before it.
	leavesWantedRows := o.LeftOut > 0 && !w.Bounded()

	switch o.Purpose {
	case Chosen:
		skipsOlderRows := !w.Since.IsZero() || w.FromID != ""
		skipsGap := skipsOlderRows && o.Open.OnlyOwesComparison() // that gap is open for just these rows
		coversGap := w.IsOpenEnded() && !skipsGap && !o.Partial
		return coversGap && o.Missing == 0 && !leavesWantedRows
	case Replay: // a recovery verifies first
		return !w.Recovery && !o.Partial && !o.HasOtherGap() && !leavesWantedRows
	case FinishReplay:
		return o.Missing == 0
	case Recover, RecoverUncounted, CheckRecovery: // a stream may have removed the published rows again already
		return o.Refused == 0 || o.Missing == 0
	case Verify:
	}
	return false
}

// HasOtherGap reports whether an earlier incident has left a gap open, which a Replay does not continue.
func (o Outcome) HasOtherGap() bool {
	return o.Open != nil && (o.Open.Why != missing.NotCompared || !o.Window.IsUnrestricted())
}

// Dismisses reports whether the rows that were left out are no longer expected.
func (o Outcome) Dismisses() bool {
	if o.Purpose == Chosen {
		return o.Open != nil && o.ClosesGap() && o.LeftOut > 0
	}
	return o.ExcusesUnsent() && o.Dismiss
}

// ExcusesUnsent reports whether the rows that the slot has not sent are settled even without a message, because a recovery has published
// or dismissed them. Package unsent explains these rows.
func (o Outcome) ExcusesUnsent() bool {
	if o.Purpose == CheckRecovery { // rows may have been requeued since the replay
		return o.Missing == 0
	}
	return (o.Purpose == Recover || o.Purpose == RecoverUncounted) && o.ClosesGap()
}

// ExcusesUnproven reports whether an operator has also decided about the rows whose fate is unknown.
func (o Outcome) ExcusesUnproven() bool { return o.ExcusesUnsent() && (o.Dismiss || o.Window.All) }
