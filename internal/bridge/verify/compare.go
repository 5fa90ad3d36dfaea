// Package verify compares outboxes with their streams, and publishes rows that are missing or requested again.
package verify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Verifier compares the outboxes of a source with their streams. The caller closes it.
type Verifier struct {
	Source *source.Source
	conn   *publish.Conn // nil until needed
	gap    *records.OpenGap
	// settlements holds, for each of the Kept outboxes, what the last comparison of a repair has examined.
	settlements []outboxsql.Settlement
	// inBridge means that this process is a bridge, and so must not start another one.
	inBridge bool
}

// Gap returns the open gap that the last comparison has found, or nil. A repair that closes it resets it.
func (v *Verifier) Gap() *records.OpenGap { return v.gap }

// New returns a Verifier for a configuration. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Verifier, error) {
	src, err := source.New(cfg, log)
	return &Verifier{Source: src}, err
}

// Close closes the connection to NATS.
func (v *Verifier) Close() {
	if v.conn != nil {
		v.conn.Close()
	}
}

func (v *Verifier) dialNATS(ctx context.Context) (err error) {
	if v.conn == nil {
		if v.conn, err = v.Source.DialNATS(ctx, publish.Hooks{}); err == nil && v.Source.Polls() {
			return records.Of(v.Source, v.conn).CheckPolledFormat(ctx)
		}
	}
	return errorpolicy.FromNATS(err)
}

// Options select what to verify, and how.
type Options struct {
	Window missing.Window
	// Timeout is how long to wait until everything that is committed now is confirmed to PostgreSQL.
	Timeout  time.Duration
	Each     func(*missing.Finding)
	Progress func(missing.Progress)
	// Gap is compared in addition to the open gap. It may be nil.
	Gap *missing.Gap
	// AsIs compares without waiting for the slot, so rows that it has yet to send count as missing. The streams named by Absent count as empty.
	AsIs   bool
	Absent []string
	// Memory lets later comparisons read only the end of the streams. It may be nil. With Recent they also read only the rows that may be missing.
	Memory      *missing.Memory
	Recent      bool
	OnlyMissing bool // do not check the order
	// OnlyGap calls missing.CompareGap.
	OnlyGap bool
	// OnlyConfirmed is for AsIs. It counts the rows that the slot may still hold as unpublished.
	OnlyConfirmed bool
	// OnCaughtUp is called when the bridge has confirmed everything that the comparison sees. It may be nil.
	OnCaughtUp func()

	afterReplay bool                        // compare the rows that a replay has left for later
	needsSlot   bool                        // fail if the slot is lost or being replaced
	gap         bool                        // compare only rows that a lost slot may not have delivered
	attend      func(context.Context) error // makes sure that a bridge is running; nil: nothing does
}

// verifying is one comparison of the outboxes with their streams.
type verifying struct {
	*Verifier
	o    Options
	read *pgx.Conn // holds the snapshot
	now  *pgx.Conn // sees what is committed later
}

// Verify compares the outboxes with their streams, whether or not a bridge is running. It waits for rows that the slot has yet to
// send, and writes nothing but a message into the WAL, which lets the confirmed LSN advance. Rows that a polling source has yet to
// publish are not missing. Errors are *exitcode.Error. The caller closes the result.
func (v *Verifier) Verify(ctx context.Context, o Options) (found *missing.Found, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	if err := v.Source.RequireKeptRows("verify"); err != nil && !o.Window.Recovery {
		return nil, err
	}
	c := verifying{Verifier: v, o: o}
	if c.read, err = v.Source.ConnectSQL(ctx, "verify"); err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, c.read)
	if c.now, err = v.Source.ConnectSQL(ctx, "verify_now"); err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, c.now)
	if err := v.dialNATS(ctx); err != nil {
		return nil, err
	}
	if err := earlier.In(v.Source, v.conn).CheckIDs(ctx, c.now); err != nil {
		return nil, err
	}
	tx, upto, err := c.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if !v.Source.Polls() && !o.AsIs { // with polling, the table shows which rows are unpublished
		if err := c.wait(ctx, upto); err != nil {
			return nil, err
		}
		if o.OnCaughtUp != nil {
			o.OnCaughtUp()
		}
	}
	return c.compare(ctx, tx, upto)
}

// beginRead takes the snapshot. Polling needs no LSN: every message with a position is from before the switch from a slot.
func (v *verifying) beginRead(ctx context.Context) (pgx.Tx, decoder.LSN, error) {
	if !v.Source.Polls() {
		return outboxsql.BeginReadUpTo(ctx, v.read)
	}
	tx, err := outboxsql.BeginRead(ctx, v.read)
	return tx, math.MaxUint64, err
}

// verifyEvery is the interval at which wait reads the slot.
const verifyEvery = 100 * time.Millisecond

// ErrNoBridge means that a comparison has waited in vain, because no bridge works on the slot.
var ErrNoBridge = errors.New("no bridge holds it")

// wait returns when the slot is confirmed up to an LSN. A slot that is lost or missing never gets there, so wait returns at once:
// rows that the stream does not have by then are missing.
func (v *verifying) wait(ctx context.Context, upto decoder.LSN) error {
	began := time.Now()
	var holder holderWatch
	for nudged := false; ; {
		srv, err := slot.Inspect(ctx, v.now, v.Source.Slot)
		if err != nil {
			return err
		}
		now := time.Now()
		gone := srv.Slot == nil || srv.Slot.Lost()
		switch {
		case gone && v.o.needsSlot:
			return anotherIncident()
		case gone || srv.Slot.Confirmed >= upto:
			return nil
		case holder.absent(srv.Slot, now) && v.o.attend == nil:
			return &exitcode.Error{
				Code: exitcode.Found,
				Err:  fmt.Errorf("wait for slot %s: %w, and it is confirmed only up to %s: rows committed after that, up to %s, cannot be checked", v.Source.Slot.Slot, ErrNoBridge, srv.Slot.Confirmed, upto),
				Hint: "start the bridge: tidegate run; tidegate verify --repair runs one itself",
			}
		}
		if now.Sub(began) > v.o.Timeout {
			return &exitcode.Error{
				Code: exitcode.Found,
				Err:  fmt.Errorf("wait for slot %s: the bridge has not caught up within %v, so nothing was compared", v.Source.Slot.Slot, v.o.Timeout),
				Hint: "tidegate status shows what delays the bridge; --timeout waits longer",
			}
		}
		if v.o.attend != nil {
			if err := v.o.attend(ctx); err != nil {
				return err
			}
		}
		if !nudged && srv.Slot.ActivePID != 0 {
			nudged = true
			v.nudge(ctx)
		}
		v.report(missing.Progress{Doing: "waiting until the bridge has caught up"})
		if err := retry.Sleep(ctx, verifyEvery); err != nil {
			return err
		}
	}
}

// nudge writes a transaction, which lets the confirmed LSN of an idle bridge advance at once.
// If it fails, the next heartbeat has the same effect.
func (v *verifying) nudge(ctx context.Context) {
	if _, err := v.now.Exec(ctx, "SELECT pg_logical_emit_message(true, 'tidegate.verify', '')"); err != nil {
		v.Source.Log.Debug("cannot write a message into the WAL", "error", err)
	}
}

func (v *verifying) report(p missing.Progress) {
	if v.o.Progress != nil {
		v.o.Progress(p)
	}
}

func (v *verifying) compare(ctx context.Context, tx pgx.Tx, upto decoder.LSN) (*missing.Found, error) {
	cp, err := v.conn.ReadCheckpoint(ctx, v.Source.Config.Source.Name)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if v.o.needsSlot && cp != nil && cp.Phase == pipeline.PhaseReplay {
		return nil, anotherIncident()
	}
	inTable, err := (&format1.State{Source: v.Source, SQL: v.now, NATS: v.conn, Checkpoint: cp}).Parked(ctx)
	if err != nil {
		return nil, err
	}
	inBucket, err := records.Of(v.Source, v.conn).ParkedRows(ctx)
	if err != nil {
		return nil, err
	}
	parked := func(table, key string) bool { return inBucket(table, key) || inTable(table, key) }
	sides, err := records.Of(v.Source, v.conn).TablesAndStreams(ctx, cp, v.o.Absent...)
	if err != nil {
		return nil, errorpolicy.FromNATS(v.explainAbsent(ctx, cp, err))
	}
	c := missing.Comparison{
		Source: v.Source.Config.Source.Name, Tx: tx, Now: v.now, Upto: upto, Sides: sides,
		Window: v.o.Window, Parked: parked, Each: v.o.Each, Progress: v.o.Progress, Memory: v.o.Memory, Recent: v.o.Recent, OnlyMissing: v.o.OnlyMissing,
		Begun:         v.Source.Config.Slot.Snapshot == "skip" || v.o.gap, // rows older than the first slot may never have been published
		DeletedBefore: v.Source.DeletedBefore(time.Now()),
	}
	if v.o.Memory == nil { // a repair has one, and needs every message to settle the boundaries
		c.StoredSince = v.o.Window.Since
	}
	if v.Source.Polls() {
		if c.Discarded, err = records.Of(v.Source, v.conn).DiscardedRows(ctx); err != nil {
			return nil, err
		}
	}
	if v.gap, err = records.Of(v.Source, v.conn).ReadGap(ctx); err != nil {
		return nil, err
	}
	if c.Dismissed, err = records.Of(v.Source, v.conn).DismissedAt(ctx); err != nil {
		return nil, err
	}
	if c.ParkedIDs, err = records.Of(v.Source, v.conn).ParkedIDs(ctx); err != nil {
		return nil, err
	}
	if v.o.OnlyConfirmed && cp != nil {
		c.HeldFrom = max(history.HorizonOf(cp).XID, 1)
	}
	if v.o.afterReplay {
		return v.compareOlder(ctx, c)
	}
	if v.gap != nil && !v.gap.IsReplayed(cp) {
		c.Gap = &v.gap.Gap
	}
	if v.o.Gap != nil {
		c.Gap = v.o.Gap.With(c.Gap)
	}
	if v.o.gap {
		if cp != nil {
			c.Gap = records.LostSlotGap(cp, history.HorizonOf(cp)).With(c.Gap)
		}
		c.NotBefore = records.GapStart(cp)
		for i := range sides {
			sides[i].Replay = true
			if err := missing.Check(ctx, tx, sides[i], v.o.Window); err != nil {
				return nil, err
			}
		}
	}
	if v.o.OnlyGap {
		return missing.CompareGap(ctx, c)
	}
	found, err := missing.Compare(ctx, c)
	if err != nil || v.o.attend == nil || v.Source.Polls() {
		return found, err
	}
	if v.settlements, err = found.Settlements(ctx, tx, records.MostIDs(v.conn)); err != nil {
		return nil, errors.Join(err, found.Close())
	}
	return found, nil
}

// Missing returns the rows that a replay would publish, as the tables are now. Errors are *exitcode.Error.
func (v *Verifier) Missing(ctx context.Context, o Options) (*missing.Found, error) {
	o.gap = true
	return v.Verify(ctx, o)
}
