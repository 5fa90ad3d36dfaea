package poller

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// If an outbox's feature table was dropped, its features are gone, and its events are published without a geometry. If the table was only
// renamed, they must wait, because consumers remove a feature that is called missing. Only the table's OID tells these apart, so the
// mapping record keeps it.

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
		why = "table " + now.Name + " was dropped, so the events of " + t.Table.Name + " are published without a geometry; " +
			"restore the table, or remove the outbox from outboxes once it has no pending rows"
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

// isDropped is lookup.Lookup.IsDropped. It runs while the worker sends rows of the outbox that has these features.
func (w *worker) isDropped(ctx context.Context, features *lookup.Table) (dropped bool, err error) {
	for _, t := range w.tables {
		if t.Features == features {
			err = w.db.withSQL(ctx, func() (err error) {
				_, dropped, err = t.readFeatureTable(ctx)
				return err
			})
		}
	}
	return dropped, err
}
