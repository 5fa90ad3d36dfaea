package poller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// If an outbox's feature table was dropped, its rows are parked until their features are found, because the table that replaces it may
// be empty at first. If the table was only renamed, the outbox is set back, and goes on when it has its name again. Only the table's OID
// tells these apart, so the mapping record keeps it.

// seenFeatures identifies the feature table of an outbox. It is stored as JSON. It is zero for a view or a foreign table, because
// dropping one removes no feature.
type seenFeatures struct {
	Name  string `json:"name"`
	Table uint32 `json:"table"`
	// Outbox is the OID of the outbox. If that has changed, as in a database that is being restored, Table says nothing.
	Outbox uint32 `json:"outbox"`
}

// readFeatureTable returns what is to be recorded about the outbox's feature table, and whether that was dropped. It waits for no lock.
func (t *table) readFeatureTable(ctx context.Context) (now seenFeatures, dropped bool, err error) {
	const query = `WITH named AS NOT MATERIALIZED (
			SELECT c.oid, c.relkind, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace)
		SELECT coalesce(o.oid, 0), coalesce(f.oid, 0), f.relkind IN ('r', 'p') IS TRUE, EXISTS (SELECT FROM pg_class WHERE oid = $5::oid)
		FROM (SELECT) AS one LEFT JOIN named o ON o.nspname = $1::name AND o.relname = $2::name
			LEFT JOIN named f ON f.nspname = $3::name AND f.relname = $4::name`
	was := t.seenFeatures
	now.Name = t.Features.Table
	schema, name, _ := strings.Cut(t.Table.Name, ".")
	featureSchema, featureName, _ := strings.Cut(now.Name, ".")
	var holdsRows, formerExists bool
	err = t.db.QueryRow(ctx, query, pgx.QueryExecModeExec, schema, name, featureSchema, featureName, was.Table).
		Scan(&now.Outbox, &now.Table, &holdsRows, &formerExists)

	switch {
	case err != nil:
		return was, false, fmt.Errorf("look for table %s: %w", now.Name, err)
	case now.Table == 0:
		return was, was.Name == now.Name && was.Outbox == now.Outbox && !formerExists, nil
	case !holdsRows:
		return seenFeatures{}, false, nil
	}
	return now, false, nil
}

// followFeatureTable records the outbox's feature table every lockEvery, and reports to health while it is dropped. A failure to record it is
// only logged, as in recordMark.
func (t *table) followFeatureTable(ctx context.Context) error {
	if t.Features == nil || !t.agreed || time.Since(t.featuresAt) < lockEvery {
		return nil
	}
	now, dropped, err := t.readFeatureTable(ctx)
	if err != nil {
		return err
	}
	t.featuresAt = time.Now()
	why := ""
	if dropped {
		why = "table " + now.Name + " was dropped, so the events of " + t.Table.Name + " are parked; " +
			"restore the table, or discard them, and remove the outbox from outboxes once it has no pending rows"
	}
	t.res.Health.Degrade(health.ProblemFeatures+" "+t.Table.Name, why)
	if now == t.seenFeatures {
		return nil
	}

	err = t.mappingKey().Change(ctx, slotlock.None, t.res.Conn, func(r mappingRecord) mappingRecord {
		if r.Mapping == t.mapping {
			r.Features = now
		}
		return r
	})
	if err != nil {
		t.res.Log.Debug("cannot record the feature table", "table", t.Table.Name, "error", err)
		return nil
	}
	t.seenFeatures = now
	return nil
}

// hasDroppedFeatures is instance.Preparer.AwaitsTable. It runs while the worker sends rows of the outbox. Another table may have got the
// name since the look-up.
func (w *worker) hasDroppedFeatures(ctx context.Context, o *source.Outbox) (dropped bool, err error) {
	t := w.tables[slices.IndexFunc(w.tables, func(t *table) bool { return t.Outbox == o })]
	err = w.db.withSQL(ctx, func() error {
		now, gone, err := t.readFeatureTable(ctx)
		dropped = gone || now != t.seenFeatures
		return err
	})
	return dropped, err
}

// retryFoundFeatures retries the rows that were parked without their feature table, and whose features are there now. It searches in the
// background, because a table may be locked while it is filled, and a later call takes the result. It reports whether it has retried a row.
func (c *chores) retryFoundFeatures(ctx context.Context) (retried bool, err error) {
	if c.found == nil {
		c.startFinding(ctx)
		return false, nil
	}

	var names []string
	select {
	case names = <-c.found:
		c.found, c.foundAt = nil, time.Now()
	default:
	}
	for _, name := range names {
		entry := c.parked.named(name)
		if entry == nil || !bucket.AwaitsFeature(entry) {
			continue
		}
		if t := c.requests.tableOf(entry); !t.agreed || c.setbacks.has(t) {
			continue
		}
		step, err := c.requests.advance(ctx, parking.Retry, entry, true)
		if err != nil {
			return retried, c.requests.containFor(ctx, entry, err)
		}
		c.res.Health.Beat()
		retried = retried || step.changed
	}
	return retried, nil
}

func (c *chores) startFinding(ctx context.Context) {
	if time.Since(c.foundAt) < bucket.FindFeaturesEvery {
		return
	}
	c.foundAt = time.Now()
	var wanted bucket.WantedFeatures
	for _, entry := range c.parked.rows {
		wanted.Add(entry)
	}
	if len(wanted) > 0 {
		found := make(chan []string, 1)
		go func() { found <- wanted.Find(ctx, c.res.Source) }()
		c.found = found
	}
}
