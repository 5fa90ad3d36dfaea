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
func (w *worker) checkForeignRows(ctx context.Context, t *table, rows []*row) (safe bool, err error) {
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
	err = w.sql.QueryRow(ctx, t.sql.SharedCtid(), found.rows...).Scan(&name)
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("check rows of foreign tables: %w", err)
	}
	seen := polled.ClashSeen(name, t.described.Marks)
	if t.clash.Swap(found) == nil {
		w.res.Log.Error("outbox is stopped", "table", t.Table.Name, "reason", seen, "hint", polled.ForeignFix)
	}
	w.showClash(t, "rows of "+t.Table.Name+" are not published: "+seen+"; "+polled.ForeignFix)
	_, err = w.sql.Exec(ctx, "rollback")
	return false, err
}

// showClash reports to health that a clash has stopped an outbox, and why. An empty reason ends the report.
func (w *worker) showClash(t *table, why string) {
	w.res.Health.Degrade(health.ProblemForeign+" table of "+t.Table.Name, why)
}

// checkClashes looks at each outbox that a clash has stopped, and lets it be polled again if its rows no longer share a ctid with
// others. Only the first worker calls it.
func (c *chores) checkClashes(ctx context.Context) error {
	for _, t := range c.tables {
		was := t.clash.Load()
		if was == nil || c.setbacks.has(t) || time.Since(was.seenAt) < clashEvery {
			continue
		}
		gone, err := c.isGone(ctx, t, was)
		if err := c.contain(ctx, t, err); err != nil {
			return fmt.Errorf("check rows of foreign tables of %s: %w", t.Table.Name, err)
		}
		if !gone {
			t.clash.Store(&clash{rows: was.rows, seenAt: time.Now()})
			continue
		}
		c.showClash(t, "") // before the workers go on, or it could erase their report of a new clash
		t.clash.Store(nil)
		c.res.Log.Info("outbox is polled again", "table", t.Table.Name)
	}
	return nil
}

// isGone reports whether a clash is over, because none of its rows shares its ctid with another row any more. It is false after an
// error. It uses a transaction of its own.
func (c *chores) isGone(ctx context.Context, t *table, was *clash) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	if err := c.begin(ctx); err != nil {
		return false, err
	}
	found, err := c.sql.Exec(ctx, t.sql.SharedCtid(), was.rows...)
	if err != nil {
		return false, err
	}
	_, err = c.sql.Exec(ctx, "rollback")
	return err == nil && found.RowsAffected() == 0, err
}

// isForeign reports whether the row was read through postgres_fdw, which gives it no xmin.
func (r *row) isForeign() bool { return r.xmin == 0 }
