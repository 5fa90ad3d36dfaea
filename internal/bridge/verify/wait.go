package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/standstill"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/slot"
)

// verifyEvery is the interval at which wait reads the slot.
const verifyEvery = 100 * time.Millisecond

// ErrNoBridge means that a comparison has waited in vain, because no bridge works on the slot.
var ErrNoBridge = errors.New("no bridge holds it")

// wait returns when the slot is confirmed up to an LSN. A slot that is lost or missing never gets there, so wait returns at once:
// rows that the stream does not have by then are missing. If the purpose needs the slot, that is an error. It also fails after Options.Timeout,
// if the bridge cannot go on, and with ErrNoBridge if no bridge works on the slot, unless a repair can start one.
func (v *verifying) wait(ctx context.Context, upto decoder.LSN) error {
	began := time.Now()
	nudged := false
	var holder holderWatch
	watch := v.watchBridges(v.why.publisher, "")
	for {
		srv, err := slot.Inspect(ctx, v.now, v.Source.Slot)
		if err != nil {
			return err
		}

		now := time.Now()
		gone := srv.Slot == nil || srv.Slot.Lost()
		if gone && v.why.NeedsSlot() {
			return anotherIncident()
		}
		if gone || srv.Slot.Confirmed >= upto {
			return nil
		}

		startsBridge := v.why.publisher != nil
		if !startsBridge && holder.absent(srv.Slot, now) {
			return cmp.Or(watch.Stopped(ctx), v.noBridge(srv.Slot.Confirmed, upto))
		}
		if err := watch.Check(ctx, standstill.Look{At: now, Position: uint64(srv.Slot.Confirmed)}); err != nil {
			return err
		}
		if now.Sub(began) > v.o.Timeout {
			return v.notCaughtUp()
		}

		if startsBridge {
			if err := v.why.publisher.ensureBridge(ctx); err != nil {
				return err
			}
		}
		if !nudged && srv.Slot.ActivePID != 0 {
			nudged = true
			v.nudge(ctx)
		}
		if v.o.Progress != nil {
			v.o.Progress(missing.Progress{Doing: "waiting until the bridge has caught up"})
		}
		if err := retry.Sleep(ctx, verifyEvery); err != nil {
			return err
		}
	}
}

func (v *verifying) noBridge(confirmed, upto decoder.LSN) error {
	return &exitcode.Error{
		Code: exitcode.Found,
		Err: fmt.Errorf("wait for slot %s: %w, and it is confirmed only up to %s: rows committed after that, up to %s, cannot be checked",
			v.Source.Slot.Slot, ErrNoBridge, confirmed, upto),
		Hint: "start the bridge: tidegate run; tidegate verify --repair runs one itself",
	}
}

func (v *verifying) notCaughtUp() error {
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("wait for slot %s: the bridge has not caught up within %v, so nothing was compared", v.Source.Slot.Slot, v.o.Timeout),
		Hint: "tidegate status shows what delays the bridge; --timeout waits longer",
	}
}

// nudge writes a transaction, which lets the confirmed LSN of an idle bridge advance at once.
// If it fails, the next heartbeat has the same effect.
func (v *verifying) nudge(ctx context.Context) {
	if _, err := v.now.Exec(ctx, "SELECT pg_logical_emit_message(true, 'tidegate.verify', '')"); err != nil {
		v.Source.Log.Debug("cannot write a message into the WAL", "error", err)
	}
}
