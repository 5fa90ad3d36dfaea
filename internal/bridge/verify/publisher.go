package verify

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/standstill"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/slot"
)

// publisher requests that rows of the outboxes are published. The bridge that holds the slot does so, or one in this process if
// the slot is free. With a polling source, any instance does so. Only one command per source can do this at a time. What it has
// requested is published even if the command is killed.
type publisher struct {
	verifier *Verifier
	progress func(missing.Progress) // may be nil
	conn     *pgx.Conn
	last     *parking.Asked // the latest request, which may be an earlier command's
	own      *ownBridge     // nil unless this process runs a bridge

	bridgeCheckedAt time.Time   // when ensureBridge last looked for a bridge
	holder          holderWatch // with a slot
	silentSince     time.Time   // with polling: since when the latest request has been waiting for an instance
}

// bridgeCheckEvery is the interval at which a publisher looks whether a bridge is running.
const bridgeCheckEvery = time.Second

// publisher returns a publisher, after the requests of an earlier command are done. It may start a bridge in this process. The caller closes
// the publisher. check and progress may be nil. Errors are *exitcode.Error.
func (v *Verifier) publisher(ctx context.Context, why repair.Purpose, check func(*pgx.Conn) error, progress func(missing.Progress)) (*publisher, error) {
	// After a replay or during a recovery, no other instance is about to take a free slot.
	p := &publisher{verifier: v, progress: progress, holder: holderWatch{atOnce: why != repair.Chosen}}
	err := p.connect(ctx, check)
	if err == nil {
		err = p.takeTurn(ctx)
	}
	if err != nil {
		return nil, errors.Join(errorpolicy.ToExit(err), p.close())
	}
	return p, nil
}

// connect opens both connections, and creates the bucket for requests. That is its only write, so it follows the check of the owner and check,
// which may be nil. The caller calls close, also after an error.
func (p *publisher) connect(ctx context.Context, check func(*pgx.Conn) error) (err error) {
	v := p.verifier
	if p.conn, err = v.Source.ConnectSQL(ctx, "publish"); err != nil {
		return err
	}
	if err := v.dialNATS(ctx); err != nil {
		return err
	}

	if err := v.store().CheckOwner(ctx, p.conn); err != nil {
		return err
	}
	if check != nil {
		if err := check(p.conn); err != nil {
			return err
		}
	}

	// Requests are stored in the bucket of parked rows.
	_, err = v.conn.EnsureParkedBucket(ctx, v.Source.Replicas(), false, parking.Prefixes(v.sourceName())...)
	return errorpolicy.FromNATS(err)
}

// takeTurn makes this command the next to write a request. It starts a bridge in this process if none is running, and lets the last request
// of an earlier command be finished.
func (p *publisher) takeTurn(ctx context.Context) (err error) {
	v := p.verifier
	if p.last, err = parking.Publishing(ctx, v.conn, v.sourceName()); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if err := p.ensureBridge(ctx); err != nil {
		return err
	}
	if err := p.finishLast(ctx, func() { p.show("waiting for the rows of an earlier command") }); err != nil {
		return err
	}
	return p.waitForEarlier(ctx)
}

// waitForEarlier waits until an earlier command, whose last request is done, has ended. It returns an error if that command makes another request.
func (p *publisher) waitForEarlier(ctx context.Context) error {
	if p.last.More {
		p.verifier.Source.Log.InfoContext(notice.Wait.Mark(ctx), "another repair or replay may be running; waiting for its next request")
	}
	return busyError(p.last.WaitForNext(ctx))
}

// busyError returns the error of a command whose request could not be written or waited for.
func busyError(err error) error {
	if !errors.Is(err, parking.ErrBusy) {
		return errorpolicy.FromNATS(err)
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: parking.ErrBusy, Hint: "wait until it is done; rows that it has requested are published even if it is stopped"}
}

// close stops the bridge in this process, if there is one, and returns its error.
func (p *publisher) close() error {
	if p.conn != nil {
		source.CloseSQL(context.Background(), p.conn)
	}
	return errorpolicy.ToExit(p.own.stop())
}

// ensureBridge starts a bridge in this process if no other has worked for unusedAfter. If that bridge has ended by itself, ensureBridge returns its error.
func (p *publisher) ensureBridge(ctx context.Context) error {
	if p.own != nil {
		return p.own.ended()
	}
	now := time.Now()
	if p.verifier.inBridge || now.Sub(p.bridgeCheckedAt) < bridgeCheckEvery {
		return nil
	}
	p.bridgeCheckedAt = now

	needed, err := p.needsBridge(ctx, now)
	if err != nil || !needed {
		return err
	}
	p.own, err = startOwn(ctx, p.verifier)
	return err
}

// needsBridge reports whether no bridge seems to be running. It judges by repeated calls, and remembers each. With polling, it is true
// unusedAfter after the first call since finishLast last began.
func (p *publisher) needsBridge(ctx context.Context, now time.Time) (bool, error) {
	if p.verifier.Source.Polls() { // whether an instance runs shows only when it answers, and one more does no harm
		if p.silentSince.IsZero() {
			p.silentSince = now
		}
		return now.Sub(p.silentSince) > unusedAfter, nil
	}

	srv, err := slot.Inspect(ctx, p.conn, p.verifier.Source.Slot)
	if err != nil {
		return false, err
	}
	return p.holder.absent(srv.Slot, now), nil
}

// finishLast returns when a bridge has finished the last request. If no bridge is running, it starts one in this process. It calls onProgress
// meanwhile, except while it shows a wait for the duplicate window. It fails if the bridge cannot go on.
func (p *publisher) finishLast(ctx context.Context, onProgress func()) error {
	p.silentSince = time.Time{}
	began := time.Now()
	movedAt, finished := began, p.last.Finished
	onAnswer := func() {
		if p.last.Finished != finished { // a poller also answers after an attempt that has stored nothing
			movedAt, finished = time.Now(), p.last.Finished
			onProgress()
		}
	}

	watch := p.verifier.watchBridges(p, p.last.Table)
	for !p.last.Done {
		if err := p.ensureBridge(ctx); err != nil {
			return err
		}

		awaitsWindow := time.Since(movedAt) >= stalledAfter && p.showDuplicateWindow(ctx, began)
		if !awaitsWindow {
			onProgress()
		}
		if err := watch.Check(ctx, standstill.Look{At: time.Now(), Position: uint64(finished), Explained: awaitsWindow}); err != nil {
			return err
		}

		turn, cancel := context.WithTimeout(ctx, bridgeCheckEvery)
		err := p.last.Wait(turn, onAnswer)
		cancel()
		turnIsOver := errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil
		if err != nil && !turnIsOver {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}

func (p *publisher) show(doing string) {
	if p.progress != nil {
		p.progress(missing.Progress{Doing: doing})
	}
}
