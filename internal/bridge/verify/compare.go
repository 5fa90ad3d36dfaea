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
	Window missing.Window
	// Gap is compared in addition to the open gap. It may be nil.
	Gap *missing.Gap
	// OnlyGap leaves out the older rows that nothing puts in doubt. missing.CompareGap says which rows remain.
	OnlyGap bool
	// OnlyMissing does not check the order of the messages.
	OnlyMissing bool

	// Timeout is how long to wait until everything that is committed now is confirmed to PostgreSQL.
	Timeout time.Duration
	// AsIs compares without that wait, so rows that the slot has yet to send count as missing.
	AsIs bool
	// OnlyConfirmed is for AsIs. It counts the rows that the slot may still hold as unpublished instead.
	OnlyConfirmed bool
	// Absent names streams that count as empty.
	Absent []string
	// Failures, if set, receives the outboxes that cannot be compared, and the result lacks them.
	Failures *Failures

	// Memory lets later comparisons read only the end of the streams. It may be nil.
	Memory *missing.Memory
	// Recent also reads only the rows that may be missing according to Memory.
	Recent bool

	// The callbacks may be nil. OnCaughtUp is called when the bridge has confirmed everything that the comparison sees.
	Each       func(*missing.Finding)
	Progress   func(missing.Progress)
	OnCaughtUp func()
}

// purpose says which step of a repair or a replay a comparison is. It is zero for tidegate verify.
type purpose struct {
	forReplay    bool       // compare only rows that a lost slot may not have delivered
	afterReplay  bool       // compare the rows that a replay has left for later
	needsSlot    bool       // fail if the slot is lost or being replaced
	startsRepair bool       // the first comparison of verify --repair; a recovery has its own rules for rows without a record
	publisher    *publisher // set by a repair: it makes sure that a bridge is running, and lends its connection
}

// verifying is one comparison of the outboxes with their streams.
type verifying struct {
	*Verifier
	o    Options
	why  purpose
	read *pgx.Conn // holds the snapshot
	now  *pgx.Conn // sees what is committed later
}

// Verify compares the outboxes with their streams, whether or not a bridge is running. It waits for rows that the slot has yet to
// send, and writes nothing but a message into the WAL, which lets the confirmed LSN advance. Rows that a polling source has yet to
// publish are not missing. Errors are *exitcode.Error. The caller closes the result.
func (v *Verifier) Verify(ctx context.Context, o Options) (*missing.Found, error) {
	return v.verifyFor(ctx, purpose{}, o)
}

// verifyFor compares, and begins again without a table that has failed, because the error has aborted the transaction.
func (v *Verifier) verifyFor(ctx context.Context, why purpose, o Options) (*missing.Found, error) {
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

func (v *Verifier) verifyOnce(ctx context.Context, why purpose, o Options) (found *missing.Found, err error) {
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

// compare chooses the kind of comparison that the options ask for, and makes it. It leaves the open gap in v.gap and, for a repair with a slot,
// what it has examined in v.settlements. beginRepair reads both.
func (v *verifying) compare(ctx context.Context, tx pgx.Tx, upto decoder.LSN) (*missing.Found, error) {
	cp, err := v.conn.ReadCheckpoint(ctx, v.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if history.IsIntention(cp) {
		cp = nil
	}
	isReplaying := cp != nil && cp.Phase == pipeline.PhaseReplay
	if isReplaying && v.why.needsSlot {
		return nil, anotherIncident()
	}

	var unstarted map[string]bool
	if v.why.startsRepair {
		if unstarted, err = v.unstarted(ctx, cp); err != nil {
			return nil, err
		}
	}

	c := v.newComparison(tx, upto, cp)
	if err := v.readRecords(ctx, cp, &c); err != nil {
		return nil, err
	}
	if err := v.o.Failures.limitWait(ctx, v.Source, tx); err != nil {
		return nil, err
	}
	if v.o.Failures.Any() { // more may fail, as during a migration of all tenants, and the comparison must not begin again for each
		if c.Sides, err = v.o.Failures.keepReadable(ctx, v.Source, tx, c.Sides, c.Window); err != nil {
			return nil, err
		}
	}
	if v.why.afterReplay {
		return v.compareOlder(ctx, c)
	}

	c.Gap = v.gapToCompare(cp)
	if v.why.forReplay {
		if err := narrowToReplay(ctx, cp, &c); err != nil {
			return nil, err
		}
	}
	if v.o.OnlyGap {
		return missing.CompareGap(ctx, c)
	}

	found, err := missing.Compare(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := v.checkUnstarted(unstarted, cp, found); err != nil {
		return nil, errors.Join(err, found.Close())
	}
	isRepair := v.why.publisher != nil
	if isRepair && !v.Source.Polls() { // a polling source has no boundaries
		if v.settlements, err = found.Settlements(ctx, tx, records.MostIDs(v.conn)); err != nil {
			return nil, errors.Join(err, found.Close())
		}
	}
	return found, nil
}

// newComparison returns what the options and the configuration say about a comparison. cp may be nil.
func (v *verifying) newComparison(tx pgx.Tx, upto decoder.LSN, cp *publish.Checkpoint) missing.Comparison {
	c := missing.Comparison{
		Source: v.sourceName(), Tx: tx, Now: v.now, Upto: upto,
		Window: v.o.Window, OnlyMissing: v.o.OnlyMissing,
		Memory: v.o.Memory, Recent: v.o.Recent,
		Each: v.o.Each, Progress: v.o.Progress,
		FromFirstMessage: v.Source.Config.Slot.Snapshot == "skip" || v.why.forReplay, // rows older than the first slot may never have been published
		DeletedBefore:    v.Source.DeletedBefore(time.Now()),
	}
	if v.o.Memory == nil { // a repair has one, and needs every message to settle the boundaries
		c.StoredSince = v.o.Window.Since
	}
	if v.o.OnlyConfirmed && cp != nil {
		c.HeldFrom = max(history.HorizonOf(cp).XID, 1) // 0 would mean that the slot holds nothing
	}
	return c
}

// readRecords gives a comparison its streams, and the records that explain why a row may have no message. It also reads the open gap.
func (v *verifying) readRecords(ctx context.Context, cp *publish.Checkpoint, c *missing.Comparison) error {
	store := v.store()

	// The oldest format keeps its parked rows in a table.
	oldest := format1.State{Source: v.Source, SQL: v.now, NATS: v.conn, Checkpoint: cp}
	inTable, err := oldest.Parked(ctx)
	if err != nil {
		return err
	}
	inBucket, err := store.ParkedRows(ctx)
	if err != nil {
		return err
	}
	c.Parked = func(table, key string) bool { return inBucket(table, key) || inTable(table, key) }

	if c.Sides, err = v.readSides(ctx, cp); err != nil {
		return err
	}

	if v.Source.Polls() {
		if c.Discarded, err = store.DiscardedRows(ctx); err != nil {
			return err
		}
	}
	if v.gap, err = store.ReadGap(ctx); err != nil {
		return err
	}
	if c.Dismissed, err = store.DismissedAt(ctx); err != nil {
		return err
	}
	c.ParkedIDs, err = store.ParkedIDs(ctx)
	return err
}

// readSides returns the outboxes that have not failed, with their streams and records.
func (v *verifying) readSides(ctx context.Context, cp *publish.Checkpoint) ([]missing.TableAndStream, error) {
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
	return v.store().TablesAndStreams(ctx, v.o.Failures.remaining(v.Source), cp, v.o.Absent, failed)
}

// gapToCompare joins the gap of the options with the open gap, unless a replay has published that one. It may return nil.
func (v *verifying) gapToCompare(cp *publish.Checkpoint) (gap *missing.Gap) {
	if v.gap != nil && !v.gap.IsReplayed(cp) {
		gap = &v.gap.Gap
	}
	if v.o.Gap != nil {
		gap = v.o.Gap.With(gap)
	}
	return gap
}

// narrowToReplay limits a comparison to the rows that a replay from a checkpoint, which may be nil, would look at.
func narrowToReplay(ctx context.Context, cp *publish.Checkpoint, c *missing.Comparison) error {
	if cp != nil {
		c.Gap = records.LostSlotGap(cp, history.HorizonOf(cp)).With(c.Gap)
	}
	c.NotBefore = records.GapStart(cp)

	for i := range c.Sides {
		c.Sides[i].Replay = true
		if err := missing.CheckReplay(ctx, c.Tx, c.Sides[i], c.Window); err != nil {
			return err
		}
	}
	return nil
}

// Missing returns the rows that a replay would publish, as the tables are now. Errors are *exitcode.Error.
func (v *Verifier) Missing(ctx context.Context, o Options) (*missing.Found, error) {
	return v.verifyFor(ctx, purpose{forReplay: true}, o)
}
