package stale

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// mostBytes limits the inserted size of the rows that one statement reads. Its first row may be larger.
const mostBytes = 16 << 20

// result is what a look has found in an outbox.
type result struct {
	// stale is zero unless a row was updated by its own transaction.
	stale records.Stale
	// newestUnchanged is the latest commit time of a row that is still as it was inserted.
	newestUnchanged time.Time
	// invisible holds the rows whose commits other sessions do not see yet.
	invisible []*row
}

// moment is the state of the server when rows were read.
type moment struct {
	snapshot lookup.Snapshot
	walEnd   decoder.LSN
	at       time.Time
}

// version is a row as the table has it.
type version struct {
	digest digest
	writer outboxsql.Writer
}

// versions holds the rows of the table by their ids, which need not be unique.
type versions map[string][]version

// compare compares rows with their table. Rows that cannot be read give no result and no error: verification reports such an outbox.
func (c *Check) compare(ctx context.Context, o *outbox, rows []*row) (found result, err error) {
	sql, err := c.Source.BorrowSQL(ctx, "selfcheck")
	if err != nil {
		return found, err
	}
	defer c.Source.ReturnSQL(ctx, sql)

	for _, alike := range units.Group(rows, func(r *row) *event.Binding { return r.binding }) {
		if err := o.compareAlike(ctx, sql, withinBytes(alike), &found); err != nil {
			return found, err
		}
	}
	return found, nil
}

// withinBytes returns the rows that fit into mostBytes.
func withinBytes(rows []*row) (fitting []*row) {
	size := 0
	for _, r := range rows {
		if len(fitting) == 0 || size+r.size <= mostBytes {
			size += r.size
			fitting = append(fitting, r)
		}
	}
	return fitting
}

// compareAlike compares rows that have the same binding, and adds to found.
func (o *outbox) compareAlike(ctx context.Context, sql *pgx.Conn, rows []*row, found *result) error {
	now, committed, err := o.read(ctx, sql, rows)
	if err != nil || committed == nil {
		return err
	}
	// A migration can commit while the read waits for its lock, so the read's snapshot may not show it.
	before := o.defined
	o.defined.binding = rows[0].binding
	if o.defined.xid, err = outboxsql.LastDefinedBy(ctx, sql, o.Table.Name, o.defined.binding.Mapped()); err != nil {
		o.defined = before
		return err
	}

	for _, r := range rows {
		switch {
		case !now.snapshot.Sees(r.tx.xid):
			found.invisible = append(found.invisible, r)
		case o.defined.mayBeNewer(r, before):
		default:
			found.judge(r, committed[r.id], now)
		}
	}
	return nil
}

// judge compares a row with those that have its id.
func (found *result) judge(r *row, committed []version, now *moment) {
	if slices.ContainsFunc(committed, func(v version) bool { return v.digest == r.inserted }) {
		found.newestUnchanged = retry.Later(found.newestUnchanged, r.tx.committedAt)
		return
	}
	for _, v := range committed {
		if found.stale.IsZero() && r.tx.hasUpdated(v.writer, now.walEnd) {
			found.stale = records.Stale{ID: r.id, Changed: r.inserted.differences(v.digest), FoundAt: now.at}
		}
	}
}

// definition says which transaction has last defined the columns that a binding reads. A migration can change what a row shows without
// writing it, as by renaming an enum's value, or by replacing a column.
type definition struct {
	binding *event.Binding
	xid     uint32
}

// mayBeNewer reports whether the definition may have changed since a row's insert. A migration with a lower transaction id can commit
// later, which shows as a change since the look before.
func (d definition) mayBeNewer(r *row, before definition) bool {
	hasLaterID := d.xid != 0 && int32(d.xid-r.tx.xid) >= 0 //nolint:gosec // transaction ids wrap around
	isRewritten := d.binding == before.binding && d.xid != before.xid
	return hasLaterID || isRewritten
}

// read returns the committed versions of rows that have the same binding. They are nil if the table cannot be read.
func (o *outbox) read(ctx context.Context, sql *pgx.Conn, rows []*row) (*moment, versions, error) {
	tx, err := outboxsql.BeginReadWith(ctx, sql, "statement_timeout = 20s", "lock_timeout = 1s", "jit = off", "enable_seqscan = off")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = tx.Rollback(ctx) }() // it has written nothing
	now, err := readMoment(ctx, tx)
	if err != nil {
		return nil, nil, err
	}
	where, err := o.find(ctx, tx, rows)
	if err != nil || where == "" {
		return nil, nil, err
	}

	b := rows[0].binding
	committed := versions{}
	err = outboxsql.ReadAsBound(ctx, tx, o.Spec(), b, where, func(values decoder.Tuple, w outboxsql.Writer) {
		id := string(outboxsql.IDIn(b, values))
		d, _ := digestOf(o.Outbox, b, values) // an update that makes a row unpublishable changes its digest too
		committed[id] = append(committed[id], version{d, w})
	})
	return now, committed, err
}

func readMoment(ctx context.Context, tx pgx.Tx) (*moment, error) {
	var m moment
	var snapshot, lsn string
	err := tx.QueryRow(ctx, "SELECT pg_current_snapshot()::text, pg_current_wal_insert_lsn()::text, clock_timestamp()").Scan(&snapshot, &lsn, &m.at)
	if err != nil {
		return nil, err
	}
	if m.walEnd, err = decoder.ParseLSN(lsn); err != nil {
		return nil, err
	}
	return &m, m.snapshot.Parse(snapshot)
}
