package verify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// CatchUp is how long a bridge may take for the rows that were written during a replay.
const CatchUp = time.Hour

// FinishInBridge is FinishReplay for a process that is the bridge. It logs its progress. rate is as in RepairOptions.
func FinishInBridge(ctx context.Context, cfg *config.Config, log *slog.Logger, rate float64) error {
	v, err := New(cfg, log)
	if err != nil {
		return err
	}
	defer v.Close()
	v.inBridge = true

	logged := time.Now()
	o := RepairOptions{Rate: rate}
	o.Timeout = CatchUp
	o.OnCaughtUp = func() { log.Info("new events flow; comparing the older rows") }
	o.Progress = func(p missing.Progress) {
		if time.Since(logged) > 10*time.Second {
			logged = time.Now()
			log.Info("comparing the older rows", "doing", p.Doing, "done", p.Done, "of", p.Of)
		}
	}
	done, err := v.FinishReplay(ctx, o)
	if err == nil && done != nil {
		log.Info("the replay is complete", "compared", done.After.Rows(), "published_late", done.Published.Rows, "not_examined", done.After.NotExamined())
	}
	return err
}

// OwesComparison reports whether a replay has published its gap, and has not compared the older rows. It may narrow that gap.
// Errors are *exitcode.Error.
func (v *Verifier) OwesComparison(ctx context.Context) (bool, error) {
	if v.Source.Polls() {
		return false, nil
	}
	if err := v.dialNATS(ctx); err != nil {
		return false, errorpolicy.ToExit(err)
	}
	gap, err := v.store().Under(slotlock.None).NarrowGap(ctx)
	return gap.OnlyOwesComparison(), errorpolicy.ToExit(err)
}

// FinishReplay compares the older rows after a replay while events flow, publishes the missing rows, and closes the gap. The rows are marked
// Tidegate-Late. It returns nil if no comparison is owed. If it is interrupted, the gap stays open, and a bridge with slot.on_lost: replay
// begins it again. The result is closed, but has its counts. Errors are *exitcode.Error.
func (v *Verifier) FinishReplay(ctx context.Context, o RepairOptions) (*Repaired, error) {
	if owed, err := v.OwesComparison(ctx); err != nil || !owed {
		return nil, err
	}
	o.OnlyMissing = true
	o.Late = event.LateReplay
	r, err := v.Repair(ctx, repair.FinishReplay, o)
	if errors.Is(err, errClosed) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	_ = r.Close() // only its counts are needed
	if !r.ClosedGap {
		return nil, &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("finish the replay: the streams still lack %d of the older rows, so the gap stays open", r.After.Missing()),
			Hint: "tidegate recover --yes publishes them, or shows why it cannot",
		}
	}
	return r, nil
}

// errClosed means that another process has made the comparison.
var errClosed = errors.New("the gap is closed")

// checkGap returns an error if the end of a replay finds another gap than its own, or none.
func (v *verifying) checkGap() error {
	switch {
	case v.why.Purpose != repair.FinishReplay, v.gap.OnlyOwesComparison():
		return nil
	case v.gap == nil:
		return errClosed
	}
	return anotherIncident()
}

// anotherIncident returns the error of a comparison that would find the rows of a new gap. They belong to the next replay.
func anotherIncident() error {
	return &exitcode.Error{Code: exitcode.Found, Err: errors.New("compare the outboxes: there has been another incident"), Hint: "tidegate recover shows it"}
}
