package repair

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Scope selects what is compared.
type Scope struct {
	Window missing.Window
	// Gap is compared in addition to the open gap. It may be nil.
	Gap *missing.Gap
	// OnlyMissing does not check the order of the messages.
	OnlyMissing bool
	// OnlyConfirmed counts the rows that the slot may still hold as unpublished, and not as missing.
	OnlyConfirmed bool

	// Memory lets later comparisons read only the end of the streams. It may be nil.
	Memory *missing.Memory
	// Recent also reads only the rows that may be missing according to Memory.
	Recent bool

	// The callbacks may be nil.
	Each     func(*missing.Finding)
	Progress func(missing.Progress)
}

// Facts holds what NATS records about a source.
type Facts struct {
	// Checkpoint and Open, the open gap, may be nil.
	Checkpoint *publish.Checkpoint
	Open       *records.OpenGap
	Sides      []missing.TableAndStream

	parked, discarded func(table, key string) bool
	parkedIDs         map[string][]string
	dismissed         time.Time
}

// Read adds the open gap, and the records that explain why a row may have no message.
func (f *Facts) Read(ctx context.Context, src *source.Source, conn *publish.Conn) (err error) {
	store := records.Of(src, conn)
	if f.parked, err = store.ParkedRows(ctx); err != nil {
		return err
	}
	if src.Polls() {
		if f.discarded, err = store.DiscardedRows(ctx); err != nil {
			return err
		}
	}
	if f.Open, err = store.ReadGap(ctx); err != nil {
		return err
	}
	if f.dismissed, err = store.DismissedAt(ctx); err != nil {
		return err
	}
	f.parkedIDs, err = store.ParkedIDs(ctx)
	return err
}

// NewComparison returns the comparison for a purpose. The caller adds its snapshot. For FinishReplay, a gap must be open.
func NewComparison(src *source.Source, why Purpose, s Scope, f Facts) missing.Comparison {
	c := missing.Comparison{
		Source: src.Config.Source.Name, Sides: f.Sides,
		Window: s.Window, OnlyMissing: s.OnlyMissing,
		Memory: s.Memory, Recent: s.Recent,
		Each: s.Each, Progress: s.Progress,
		Parked: f.parked, Discarded: f.discarded, ParkedIDs: f.parkedIDs,
		Dismissed: f.dismissed, DeletedBefore: src.DeletedBefore(time.Now()),
	}
	for i := range c.Sides {
		c.Sides[i].Replay = why.replays()
	}

	// Rows older than the first slot may never have been published. A recovery has its own rules for them.
	replaysAlone := why.replays() && !s.Window.Recovery
	c.FromFirstMessage = replaysAlone || src.Config.Slot.Snapshot == "skip"

	cp := f.Checkpoint
	if f.Open != nil && !f.Open.IsReplayed(cp) {
		c.Gap = &f.Open.Gap
	}
	if s.Gap != nil {
		c.Gap = s.Gap.With(c.Gap)
	}
	if s.OnlyConfirmed && cp != nil {
		c.HeldFrom = max(history.HorizonOf(cp).XID, 1) // 0 would mean that the slot holds nothing
	}

	switch {
	case why == Verify && s.Memory == nil: // a repair needs every message to settle the boundaries
		c.StoredSince = s.Window.Since
	case why == Replay && cp != nil && !cp.HasIntactSlot():
		c.Gap = records.LostSlotGap(cp, history.HorizonOf(cp)).With(c.Gap)
		c.NotBefore = records.GapStart(cp)
	case why == FinishReplay: // the rows that the replay would have selected, had it compared them first
		c.NotBefore = f.Open.Until.Add(-missing.LookBack)
	}
	return c
}

// AnnounceWhole tells the log, and the operator unless onWhole is nil, why all rows are compared while new events wait.
func AnnounceWhole(log *slog.Logger, onWhole func(why string), why string) {
	log.Info("comparing all rows before new events flow", "reason", why)
	if onWhole != nil {
		onWhole(why)
	}
}
