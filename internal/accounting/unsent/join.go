package unsent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Recorder writes the boundary of each outbox, which describes the rows that the slot has not sent or may not have sent. It is for a
// source with a slot, mostly at its start.
type Recorder struct {
	Source *source.Source
	NATS   *publish.Conn
	SQL    *pgx.Conn
	// Checkpoint is the checkpoint that this start has read, and from which it goes on. It is nil at a first start.
	Checkpoint *publish.Checkpoint
	// Snapshot is the name of the exported snapshot in which a first start copies the existing rows. The boundary must describe the same
	// rows, so it is read in that snapshot too. It is "" without such a copy.
	Snapshot string
	// Replay is set if the start replaces a lost slot. Derive then does not conclude from older records that pending rows were sent.
	Replay bool
	// Replaced is set if the database was upgraded, or restored from a dump. Both attach every partition anew, which must not be taken for
	// an ATTACH PARTITION that brings unsent rows.
	Replaced bool

	// recorded holds the selection (outboxes[].only and outboxes[].published) that RecordBoundaries has stored for each outbox.
	// KeepSelections restores it if another instance overwrites it.
	recorded map[*source.Outbox]outboxsql.Selection
	// metLock is set once describe has run into a lock timeout. For further outboxes it then waits only 5 ms, so that a migration that
	// locks many of them cannot hold up the start.
	metLock bool
	// inSnapshot holds what Snapshot shows of all outboxes, once attachments has read it. Unlike the present catalog, it cannot change.
	inSnapshot map[string]outboxsql.Surveyed
}

// Added reports for each outbox whether the catalog of a checkpoint lacks it, so that the slot has not published it. The result is nil if
// known is nil.
func Added(src *source.Source, known *slot.Catalog) map[*source.Outbox]bool {
	if known == nil {
		return nil
	}
	names := known.Names()
	added := map[*source.Outbox]bool{}
	for _, o := range src.Outboxes {
		_, published := slices.BinarySearch(names, o.Table.Name)
		added[o] = !published
	}
	return added
}

// RecordBoundaries stores a boundary for each outbox that has none, or whose boundary does not match its table and settings. It skips an
// outbox whose table does not fit the configuration, or whose record is damaged. That is no error.
//
// A caller that resumes a slot must already hold it. Until then, an instance with other settings may pass over rows that the new boundary
// would count as sent. described must have been read after the slot was created or acquired.
func (r *Recorder) RecordBoundaries(ctx context.Context, lock *slotlock.Lock, described source.Described) (err error) {
	known, err := history.CatalogOf(r.Checkpoint)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	r.recordLeaving(ctx, lock, known)
	r.recorded = map[*source.Outbox]outboxsql.Selection{}
	added := Added(r.Source, known)
	for _, o := range r.Source.Kept() {
		t := described.Fitting(o)
		if t == nil {
			continue
		}
		r.recorded[o] = t.Selection()
		if r.Checkpoint == nil || added[o] {
			err = r.join(ctx, lock, o, t)
		} else {
			err = r.update(ctx, lock, o, t)
		}
		if damaged := kvrecord.Damage(err); damaged != nil { // the damaged record stays, and tidegate maintain deletes no row meanwhile
			r.Source.Log.Warn("cannot record which rows are older than the slot", "table", o.Table.Name, "error", damaged, "hint", damaged.Hint)
			continue
		}
		if err != nil {
			return fmt.Errorf("record which rows of %s are older than the slot: %w", o.Table.Name, err)
		}
		if err := r.RestartVerification(ctx, lock, o); err != nil {
			r.Source.Log.Warn("cannot check the record of verification", "table", o.Table.Name, "error", err)
		}
	}
	return nil
}

// join stores the boundary of an outbox that the slot publishes from now on.
// That is each outbox at a first start, and later one that was added or has returned. It overwrites a stored boundary.
func (r *Recorder) join(ctx context.Context, lock *slotlock.Lock, o *source.Outbox, t *outboxsql.Table) error {
	unsent := t.Unpublished()
	// At a first start, no row is recorded as unsent: slot.snapshot decides whether the pending rows are copied, or skipped on purpose. For
	// an outbox that is added later, all pending rows are unsent, because a bridge that did not know the outbox has confirmed the slot past
	// them.
	if r.Checkpoint == nil {
		unsent = "false"
	}
	b, joined, err := r.read(ctx, t, unsent, false)
	b.AddedOutbox = joined
	if err == nil && unsent != "false" {
		err = r.addOpenTransactions(ctx, &b)
	}
	if err == nil && r.Checkpoint != nil {
		err = r.rejoin(ctx, lock, o, &b)
	}
	if err == nil && r.Checkpoint != nil { // another relay may have published its rows meanwhile, so do not call those missing
		err = records.Of(r.Source, r.NATS).Under(lock).BeginVerifiedAnew(ctx, t.Name)
	}
	if err == nil && r.Checkpoint == nil && r.Source.Config.Slot.Snapshot == "skip" {
		err = r.noteSkipped(ctx, t, &b)
	}
	if err != nil {
		return err
	}
	return records.Of(r.Source, r.NATS).Under(lock).ChangeBoundary(ctx, o, func(outboxsql.Boundary) outboxsql.Boundary { return b })
}

// noteSkipped records in b the pending rows that a first start does not publish, because of slot.snapshot: skip. It sets b.BeforeStart
// to these rows, and b.Skipped to their number.
func (r *Recorder) noteSkipped(ctx context.Context, t *outboxsql.Table, b *outboxsql.Boundary) error {
	now, err := outboxsql.OldRows(ctx, r.SQL)
	if err != nil {
		return err
	}
	sets, err := r.describe(ctx, t, t.Unpublished())
	if err != nil {
		return err
	}
	b.BeforeStart = sets[0]
	b.BeforeStart.Until = now.Until

	b.Skipped, err = r.countSkipped(ctx, t)
	return err
}

// countSkipped counts the pending rows of a table, if the role may read it.
// The result is zero if there are none, or if it may not. After a timeout it has More and no Rows.
func (r *Recorder) countSkipped(ctx context.Context, t *outboxsql.Table) (none outboxsql.Skipped, err error) {
	if may, err := outboxsql.MayRead(ctx, r.SQL, t.Name); err != nil || !may {
		return none, err
	}
	const most = 100_000
	var rows int
	err = (&Counter{Timeout: describeFor}).read(ctx, r.SQL, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, fmt.Sprint("SELECT count(*) FROM (SELECT", t.From(), " WHERE ", t.Unpublished(), " LIMIT ", most+1, ") AS pending")).Scan(&rows)
	})
	switch {
	case outboxsql.TimedOut(err):
		return outboxsql.Skipped{More: true, At: time.Now().UTC()}, nil
	case err != nil || rows == 0:
		return none, err
	}
	return outboxsql.Skipped{Rows: min(rows, most), More: rows > most, At: time.Now().UTC()}, nil
}

// addOpenTransactions widens b.AddedOutbox to all rows written so far, if a transaction from before the table joined the publication is
// still open. That transaction may have inserted a row that the slot will not send. The row is not visible yet, so it cannot be listed by
// its id.
func (r *Recorder) addOpenTransactions(ctx context.Context, b *outboxsql.Boundary) error {
	all, err := OpenSinceJoin(ctx, r.SQL, r.Source.Slot.Publication, b.Of.Table)
	if !all.IsZero() {
		all.IDs = b.AddedOutbox.IDs
		b.AddedOutbox = all
	}
	return err
}

// OpenSinceJoin returns the set of all rows written so far, if a transaction from before a table joined a publication is still open.
// Otherwise the result is zero.
func OpenSinceJoin(ctx context.Context, sql *pgx.Conn, publication string, table uint32) (all outboxsql.RowSet, err error) {
	const query = `SELECT ` + outboxsql.NextXID + `, clock_timestamp() FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
		WHERE pubname = $1 AND prrelid = $2 AND age(r.xmin) BETWEEN 0 AND age(pg_snapshot_xmin(pg_current_snapshot())::xid)`
	err = sql.QueryRow(ctx, query, publication, table).Scan(&all.XID, &all.Until)
	if errors.Is(err, pgx.ErrNoRows) {
		return all, nil
	}
	return all, err
}

// update brings the boundary of an outbox up to date with its table and its settings.
// If the stored one still applies, only its Selection changes. Otherwise a failure to derive or store a new one is only logged.
func (r *Recorder) update(ctx context.Context, lock *slotlock.Lock, o *source.Outbox, t *outboxsql.Table) error {
	b, err := t.BoundaryAsOpened()
	if err != nil {
		return err
	}

	var stored outboxsql.Boundary
	outdated := false
	err = records.Of(r.Source, r.NATS).Under(lock).ChangeBoundary(ctx, o, func(now outboxsql.Boundary) outboxsql.Boundary {
		stored, outdated = now, !now.Applies(t, b)
		if !outdated {
			now.Selection = b.Selection
		}
		return now
	})
	if !outdated {
		return err
	}

	if b, err = r.Derive(ctx, o, t, stored); err == nil {
		err = records.Of(r.Source, r.NATS).Under(lock).ChangeBoundary(ctx, o, func(outboxsql.Boundary) outboxsql.Boundary { return b })
	}
	if err != nil { // safe to go on: while no boundary applies, tidegate maintain keeps every row
		r.Source.Log.Warn("cannot record which rows are older than the slot; tidegate maintain may keep published rows", "table", o.Table.Name, "error", err)
	}
	return nil
}

// Derive builds a boundary for an outbox that the slot has published before, but whose stored boundary is zero or does not apply. Pending
// rows become unproven, unless older records show that they were sent. It stores nothing. If stored is zero, r.Checkpoint or r.Replay must
// be set.
func (r *Recorder) Derive(ctx context.Context, o *source.Outbox, t *outboxsql.Table, stored outboxsql.Boundary) (b outboxsql.Boundary, err error) {
	unproven := t.Unpublished()
	var takeover outboxsql.Takeover
	if stored.Of == (outboxsql.Identity{}) && !r.Replay {
		if unproven, takeover, err = r.unprovenByOldRecords(ctx, o, t); err != nil {
			return b, err
		}
	}
	// With a stored boundary, the condition unproven already covers all pending rows. Without one, older records may have narrowed it. They
	// say nothing about the rows that a partition had when it was attached, which no slot has sent. So these are added.
	examined := stored.Of != outboxsql.Identity{}
	if !examined {
		var attached string
		attached, examined = r.attachedRows(ctx, t)
		unproven = outboxsql.Or(unproven, attached)
	}
	b, unknown, err := r.read(ctx, t, unproven, !examined)
	b.Unproven = unknown
	b.Withheld.IDs = slices.Compact(slices.Sorted(slices.Values(append(b.Withheld.IDs, takeover.Others...))))
	if stored.Of == b.Of { // it is still the same table, so what was known about its rows still holds
		b.Parts = stored.Parts
		b.BeforeStart = stored.BeforeStart
		if stored.AddedOutbox.HasBoundIn(t) {
			b.AddedOutbox = stored.AddedOutbox
		}
	}
	return b, err
}

// unprovenByOldRecords is for an upgrade from a release that stored no boundaries. It returns the SQL condition for the pending rows that
// the slot may not have sent, and the stored takeover.
//
// The other rows will count as sent, and tidegate maintain may delete them. So in any doubt, the condition covers all pending rows. For
// example, if the publication has a second table, this outbox may have been added after the first start, and its older rows were never
// sent.
func (r *Recorder) unprovenByOldRecords(ctx context.Context, o *source.Outbox, t *outboxsql.Table) (where string, k outboxsql.Takeover, err error) {
	all := t.Unpublished()
	k, err = records.Of(r.Source, r.NATS).Takeover(ctx, o)
	if err != nil {
		return all, k, err
	}

	lossWasAccepted := !r.Checkpoint.AcceptedAt.IsZero()
	filterMayHaveChanged := len(t.Only) > 0
	withheldAreUnknown := t.Withholds() && !k.Recorded
	if lossWasAccepted || filterMayHaveChanged || withheldAreUnknown {
		return all, k, nil
	}

	attached, err := outboxsql.Attachments(ctx, r.SQL, t.Name)
	if err != nil {
		return all, k, err
	}
	existedBefore := func(a outboxsql.Attachment) bool { return !a.Fresh }
	if outboxsql.IgnoresAttach(r.SQL) && slices.ContainsFunc(attached, existedBefore) {
		return all, k, nil
	}

	b, err := outboxsql.NewBoundary(ctx, r.SQL, t)
	if err != nil {
		return all, k, err
	}
	// Find out whether the publication was created with this table, and has no other. The outbox was then there at the first start, and
	// cannot have been added later.
	query := `SELECT EXISTS (SELECT FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.xmin = p.xmin WHERE pubname = $1 AND prrelid = $2
		AND NOT EXISTS (SELECT FROM (` + pgcatalog.Streamed("p") + `) AS sent WHERE id <> $2))`
	var isOnlyTable bool
	if err := r.SQL.QueryRow(ctx, query, r.Source.Slot.Publication, b.Of.Table).Scan(&isOnlyTable); err != nil {
		return all, k, err
	}
	if !isOnlyTable && r.Source.Config.Slot.Snapshot != "skip" {
		return all, k, nil
	}
	return k.PendingSince(t), k, nil
}

// read builds a new boundary for a table, and also returns the set of rows that meet the condition where. It stores nothing.
//
// The boundary lists the partitions that are attached now, none of them as unsent. With early, they are marked as not examined, so that
// tidegate maintain examines them before it drops one. If the settings leave out any rows, Withheld holds those that are not pending now.
func (r *Recorder) read(ctx context.Context, t *outboxsql.Table, where string, early bool) (b outboxsql.Boundary, rows outboxsql.RowSet, err error) {
	if r.Snapshot != "" { // if the table is replaced meanwhile, the copy begins again, and so does this
		b, err = t.BoundaryAsOpened()
	} else {
		b, err = outboxsql.NewBoundary(ctx, r.SQL, t)
	}
	if err != nil {
		return b, rows, err
	}
	attached, err := r.attachments(ctx, t)
	if err != nil {
		return b, rows, err
	}
	b.Parts = map[uint32]outboxsql.Attached{}
	for _, a := range attached {
		b.Parts[a.OID] = outboxsql.Attached{Token: a.Token, Early: early}
	}
	withheld := "false"
	if t.Withholds() {
		withheld = t.NotPending()
	}
	sets, err := r.describe(ctx, t, withheld, where)
	b.Withheld = sets[0]
	return b, sets[1], err
}

// attachments returns the partitions that are attached to a table. During a first copy, it returns those of the copy's snapshot. The
// copy does not see a partition that was attached later, so the boundary must not list that as sent.
func (r *Recorder) attachments(ctx context.Context, t *outboxsql.Table) ([]outboxsql.Attachment, error) {
	if r.Snapshot == "" {
		return outboxsql.Attachments(ctx, r.SQL, t.Name)
	}
	if r.inSnapshot != nil && !r.inSnapshot[t.Name].HasParts {
		return nil, nil
	}
	tx, err := beginRead(ctx, r.SQL, r.Snapshot, describeFor)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if r.inSnapshot == nil {
		if r.inSnapshot, err = outboxsql.Survey(ctx, tx, r.Source.OutboxNames()); err != nil {
			return nil, err
		}
	}
	return outboxsql.Attachments(ctx, tx, t.Name)
}

// describeFor is the timeout of each statement with which a start reads the rows of an outbox. After it, the start assumes the worst,
// and goes on: see describe.
const describeFor = 10 * time.Second

// describe returns one set of rows for each SQL condition, all read in one snapshot. The result has that length even with an error. The set
// for "false" is empty.
//
// A start must neither need the right to read the table nor wait long for it. So if the role may not read it, or the read times out, the
// set covers all existing rows. That errs on the side of keeping rows.
func (r *Recorder) describe(ctx context.Context, t *outboxsql.Table, conditions ...string) ([]outboxsql.RowSet, error) {
	sets := make([]outboxsql.RowSet, len(conditions))
	if outboxsql.Or(conditions...) == "false" {
		return sets, nil
	}

	readable, err := outboxsql.MayRead(ctx, r.SQL, t.Name)
	if err != nil {
		return sets, err
	}
	tx, err := beginRead(ctx, r.SQL, r.Snapshot, describeFor)
	if err != nil {
		return sets, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()

	if r.metLock { // one migration may lock many outboxes, and a full wait for each would hold up all others
		if _, err := tx.Exec(ctx, outboxsql.SetLocal("lock_timeout = 5ms")); err != nil {
			return sets, err
		}
	}
	all, err := outboxsql.OldRows(ctx, tx)
	for i, where := range conditions {
		if where == "false" || err != nil {
			continue
		}
		if readable {
			sets[i], err = outboxsql.ReadRowSet(ctx, tx, t, where, records.MostIDs(r.NATS))
		}
		if !readable || outboxsql.TimedOut(err) {
			r.metLock = r.metLock || pgsession.IsLockTimeout(err)
			sets[i] = all
			readable = false // a timeout has aborted the transaction, so no further set can be read
			err = nil
		}
	}

	if readable && err == nil {
		err = outboxsql.RequireCurrent(ctx, tx, t.Name)
	}
	return sets, err
}

// beginRead opens a read-only transaction in which each statement ends after limit, and waits for a lock for at most a second. If
// snapshot is not "", the transaction reads in that exported snapshot.
func beginRead(ctx context.Context, sql *pgx.Conn, snapshot string, limit time.Duration) (tx pgx.Tx, err error) {
	if snapshot == "" {
		tx, err = outboxsql.BeginRead(ctx, sql)
	} else {
		tx, err = outboxsql.Snapshot(ctx, sql, snapshot)
	}
	if err != nil {
		return nil, err
	}
	const limits = "SELECT set_config('statement_timeout', $1, true), set_config('lock_timeout', '1s', true), set_config('jit', 'off', true)"
	if _, err := tx.Exec(ctx, limits, fmt.Sprint(limit.Milliseconds())); err != nil {
		_ = tx.Rollback(context.WithoutCancel(ctx))
		return nil, err
	}
	return tx, nil
}
