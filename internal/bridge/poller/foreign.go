package poller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// clashEvery is how often the chores check whether an outbox that a clash has stopped may go on.
const clashEvery = 2 * time.Second

// clash describes rows of a foreign table that cannot be marked or deleted without hitting others. It stops their outbox, and no other.
//
// postgres_fdw finds a remote row by its ctid alone. If the remote table is partitioned, each of its partitions can have a row with that ctid.
// Marking one published row would then also mark the others, which would never be published.
type clash struct {
	// rows holds the table OIDs and the ctids of the rows that could not be marked. isGone passes them to the statement SharedCtid, to see
	// whether other rows still have the same ctids.
	rows   []any
	seenAt time.Time
}

// checkForeignRows reports whether marking or deleting the rows hits no others. If it would, it stops the outbox and ends the transaction.
// postgres_fdw uses one remote snapshot for the whole transaction, so the result holds until the commit.
func (t *table) checkForeignRows(ctx context.Context, rows []*row) (safe bool, err error) {
	var foreign []*row
	for _, r := range rows {
		if r.isForeign() {
			foreign = append(foreign, r)
		}
	}
	if len(foreign) == 0 {
		return true, nil
	}
	found := &clash{rows: finishArgs(foreign)[:2], seenAt: time.Now()}
	var name string
	err = t.db.QueryRow(ctx, t.sql.SharedCtid(), found.rows...).Scan(&name)
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("check rows of foreign tables: %w", err)
	}
	seen := polled.ClashSeen(name, t.described.Marks)
	if t.clash.Swap(found) == nil {
		t.res.Log.Error("outbox is stopped", "table", t.Table.Name, "reason", seen, "hint", polled.ForeignFix)
	}
	t.showClash("rows of " + t.Table.Name + " are not published: " + seen + "; " + polled.ForeignFix)
	_, err = t.db.Exec(ctx, "rollback")
	return false, err
}

// showClash reports to health that a clash has stopped an outbox, and why. An empty reason ends the report.
func (t *table) showClash(why string) {
	t.res.Health.Degrade(health.ProblemForeign+" table of "+t.Table.Name, why)
}

// isGone reports whether a clash is over, because none of its rows shares its ctid with another row any more. It is false after an
// error. It uses a transaction of its own.
func (t *table) isGone(ctx context.Context, was *clash) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	if err := t.db.begin(ctx); err != nil {
		return false, err
	}
	found, err := t.db.Exec(ctx, t.sql.SharedCtid(), was.rows...)
	if err != nil {
		return false, err
	}
	_, err = t.db.Exec(ctx, "rollback")
	return err == nil && found.RowsAffected() == 0, err
}

// isForeign reports whether the row was read through postgres_fdw, which gives it no xmin.
func (r *row) isForeign() bool { return r.xmin == 0 }

// checkClashes looks at each outbox that a clash has stopped, and lets it be polled again if its rows no longer share a ctid with
// others.
func (c *chores) checkClashes(ctx context.Context) error {
	for _, t := range c.tables {
		if c.setbacks.has(t) {
			continue
		}
		if err := c.worker.contain(ctx, t, t.checkClash(ctx)); err != nil {
			return fmt.Errorf("check rows of foreign tables of %s: %w", t.Table.Name, err)
		}
	}
	return nil
}

// checkClash ends the table's clash if that is over. It looks once in clashEvery.
func (t *table) checkClash(ctx context.Context) error {
	was := t.clash.Load()
	if was == nil || time.Since(was.seenAt) < clashEvery {
		return nil
	}
	if gone, err := t.isGone(ctx, was); !gone {
		t.clash.Store(&clash{rows: was.rows, seenAt: time.Now()})
		return err
	}
	t.showClash("") // before the workers go on, or it could erase their report of a new clash
	t.clash.Store(nil)
	t.res.Log.Info("outbox is polled again", "table", t.Table.Name)
	return nil
}
