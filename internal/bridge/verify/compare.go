package verify

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Options select what to verify, and how.
type Options struct {
	repair.Scope
	// GapFirst is the argument of missing.CompareGapFirst. It may be nil.
	GapFirst func(whyNot string) error

	// Timeout is how long to wait until everything that is committed now is confirmed to PostgreSQL.
	Timeout time.Duration
	// AsIs compares without that wait, so rows that the slot has yet to send count as missing.
	AsIs bool
	// Absent names streams that count as empty.
	Absent []string
	// Failures, if set, receives the outboxes that cannot be compared, and the result lacks them.
	Failures *Failures

	// OnCaughtUp is called when the bridge has confirmed everything that the comparison sees. It may be nil.
	OnCaughtUp func()
}

// step is the place of a comparison in its command.
type step struct {
	repair.Purpose
	// publisher is set by a repair: it makes sure that a bridge is running, and lends its connection.
	publisher *publisher
	// isSecond is set once the repair has published its rows.
	isSecond bool
}

// verifying is one comparison of the outboxes with their streams.
type verifying struct {
	*Verifier
	o    Options
	why  step
	read *pgx.Conn // holds the snapshot
	now  *pgx.Conn // sees what is committed later
}

// Verify compares the outboxes with their streams, whether or not a bridge is running. It waits for rows that the slot has yet to
// send, and writes nothing but a message into the WAL, which lets the confirmed LSN advance. Rows that a polling source has yet to
// publish are not missing. why is repair.Verify, or repair.Replay for a dry run. The caller closes the result, whose Before and After are
// one comparison. Errors are *exitcode.Error.
func (v *Verifier) Verify(ctx context.Context, why repair.Purpose, o Options) (*Repaired, error) {
	return v.compareFor(ctx, step{Purpose: why}, o)
}

// compareFor compares, and begins again without a table that has failed, because the error has aborted the transaction.
func (v *Verifier) compareFor(ctx context.Context, why step, o Options) (*Repaired, error) {
	for {
		found, err := v.verifyOnce(ctx, why, o)
		failed, ofTable := errors.AsType[*missing.TableError](err)
		if !ofTable || len(o.Failures.remaining(v.Source)) == 0 {
			return found, errorpolicy.ToExit(err)
		}
		if err := o.Failures.leaveOut(v.Source, failed.Table, err); err != nil {
			return nil, errorpolicy.ToExit(err)
		}
	}
}

func (v *Verifier) verifyOnce(ctx context.Context, why step, o Options) (_ *Repaired, err error) {
	if !o.Window.Recovery { // a recovery goes on without rows
		if err := v.Source.RequireKeptRows("verify"); err != nil {
			return nil, err
		}
	}

	c := verifying{Verifier: v, o: o, why: why}
	if c.read, err = v.Source.ConnectSQL(ctx, "verify"); err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, c.read)
	if why.publisher != nil {
		c.now = why.publisher.conn
	} else {
		if c.now, err = v.Source.ConnectSQL(ctx, "verify_now"); err != nil {
			return nil, err
		}
		defer source.CloseSQL(ctx, c.now)
	}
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
	if err := pgsession.AwaitTurn(ctx, c.now.PgConn()); err != nil { // the snapshot may hold the only connection of a pool
		return nil, err
	}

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

// compare makes the comparison. It leaves the open gap in v.gap.
func (v *verifying) compare(ctx context.Context, tx pgx.Tx, upto decoder.LSN) (*Repaired, error) {
	cp, err := v.conn.ReadCheckpoint(ctx, v.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if history.IsIntention(cp) {
		cp = nil
	}
	isReplaying := cp != nil && cp.Phase == pipeline.PhaseReplay && !v.Source.Polls()
	if isReplaying && v.why.NeedsSlot() {
		return nil, anotherIncident()
	}

	var unstarted map[string]bool
	if v.why.Purpose == repair.Chosen && !v.why.isSecond { // a recovery has its own rules for rows without a record
		if unstarted, err = v.unstarted(ctx, cp); err != nil {
			return nil, err
		}
	}

	c, err := v.newComparison(ctx, tx, cp)
	if err != nil {
		return nil, err
	}
	c.Tx, c.Now, c.Upto = tx, v.now, upto
	found, err := missing.CompareGapFirst(ctx, c, v.o.GapFirst)
	if err != nil {
		return nil, err
	}
	if err := v.checkUnstarted(unstarted, cp, found); err != nil {
		return nil, errors.Join(err, found.Close())
	}
	r := &Repaired{Before: found, After: found, firstGap: v.gap}
	settles := v.why.publisher != nil && v.why.Purpose != repair.FinishReplay
	if settles && !v.Source.Polls() { // a polling source has no boundaries
		if r.settlements, err = found.Settlements(ctx, tx, records.MostIDs(v.conn)); err != nil {
			return nil, errors.Join(err, found.Close())
		}
	}
	return r, nil
}

// newComparison reads the records, and returns the comparison of the outboxes that can be compared. cp may be nil.
func (v *verifying) newComparison(ctx context.Context, tx pgx.Tx, cp *publish.Checkpoint) (c missing.Comparison, err error) {
	// The oldest format keeps its parked rows in a table.
	oldest := format1.State{Source: v.Source, SQL: v.now, NATS: v.conn, Checkpoint: cp}
	inTable, err := oldest.Parked(ctx)
	if err != nil {
		return c, err
	}
	facts := repair.Facts{Checkpoint: cp}
	if facts.Sides, err = v.readSides(ctx, tx, cp); err != nil {
		return c, err
	}
	if err := facts.Read(ctx, v.Source, v.conn); err != nil {
		return c, err
	}
	v.gap = facts.Open
	if err := v.checkGap(); err != nil {
		return c, err
	}

	c = repair.NewComparison(v.Source, v.why.Purpose, v.o.Scope, facts)
	inBucket := c.Parked
	c.Parked = func(table, key string) bool { return inBucket(table, key) || inTable(table, key) }
	if v.why.Purpose == repair.Replay { // a dry run is refused as the replay would be
		for _, side := range c.Sides {
			if err := missing.CheckReplay(ctx, tx, side, c.Window); err != nil {
				return c, err
			}
		}
	}
	return c, nil
}

// readSides returns the outboxes that have not failed, with their streams and records.
func (v *verifying) readSides(ctx context.Context, tx pgx.Tx, cp *publish.Checkpoint) ([]missing.TableAndStream, error) {
	explained := map[string]error{} // by stream
	failed := func(o *source.Outbox, err error) error {
		if errorpolicy.IsLost(err) {
			if explained[o.StreamName] == nil {
				explained[o.StreamName] = v.explainAbsent(ctx, cp, err)
			}
			err = explained[o.StreamName]
		}
		return v.o.Failures.leaveOut(v.Source, o.Table.Name, errorpolicy.FromNATS(err))
	}
	sides, err := v.store().TablesAndStreams(ctx, v.o.Failures.remaining(v.Source), cp, v.o.Absent, failed)
	if err != nil {
		return nil, err
	}
	if err := v.o.Failures.limitWait(ctx, v.Source, tx); err != nil {
		return nil, err
	}
	if v.o.Failures.Any() { // more may fail, as during a migration of all tenants, and the comparison must not begin again for each
		return v.o.Failures.keepReadable(ctx, v.Source, tx, sides, v.o.Window)
	}
	return sides, nil
}
