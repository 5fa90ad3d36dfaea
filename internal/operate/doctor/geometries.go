package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
)

const (
	// sampledFeatures is the size of a sample, and searchedFeatures is how many rows are read at most to find it.
	sampledFeatures  = 20
	searchedFeatures = 10_000
	// manyUnusable is how many unusable geometries of a sample cause a warning, even if most are usable.
	manyUnusable = 5
)

// withRealGeometries returns the finding for a table, and a warning if many of its geometries are unusable. The warning replaces an ok.
func withRealGeometries(ctx context.Context, sql *pgx.Conn, cfg *config.Config, tables map[string]*tableFacts, o *source.Outbox, table Finding) []Finding {
	passed := table.Level == OK || table.Level == Warn
	if !passed || o.Features == nil || len(o.Features.ID) == 0 {
		return one(table)
	}

	warning, many := unusableGeometries(ctx, sql, cfg, tables, o)
	switch {
	case !many:
		return one(table)
	case table.Level == OK:
		return one(warning)
	}
	return []Finding{table, warning}
}

// unusableGeometries judges the features with the highest keys, and those with the lowest. It finds nothing in a table that it cannot read,
// because other findings say whether the bridge can.
func unusableGeometries(ctx context.Context, sql *pgx.Conn, cfg *config.Config, tables map[string]*tableFacts, o *source.Outbox) (Finding, bool) {
	trial, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()

	for _, direction := range []string{" DESC", " ASC"} {
		ids, err := sampleFeatures(ctx, sql, tables, o, direction)
		if err != nil {
			break
		}
		sample, err := source.LookUpSample(trial, cfg, o.Features, ids)
		if err != nil {
			break
		}
		if warning, many := judgeGeometries(o, sample); many {
			return warning.of(o.Features.Table), true
		}
	}
	return Finding{}, false
}

// judgeGeometries returns a warning, and true, if many geometries of a sample are unusable.
func judgeGeometries(o *source.Outbox, sample []*lookup.Row) (Finding, bool) {
	var unusable []*lookup.Row
	for _, r := range sample {
		if source.IsUnusable(r.Feature) {
			unusable = append(unusable, r)
		}
	}
	if len(unusable) < manyUnusable && 2*len(unusable) <= len(sample) {
		return Finding{}, false
	}

	cause, fix := o.WhyUnusable(unusable[0].Feature, unusable[0].SQLState)
	warning := found(Warn, fmt.Sprintf("geometries are unusable (%d of %d checked): %s", len(unusable), len(sample), cause), step(Do, "%s", fix))
	warning.Why = "their events have no geometry, and reach the consumers of an area only if the application writes routing_key"
	return warning, true
}

// sampleFeatures returns the ids of some published features that have a geometry, from one end of the key's order.
func sampleFeatures(ctx context.Context, sql *pgx.Conn, tables map[string]*tableFacts, o *source.Outbox, direction string) (ids []string, err error) {
	var texts, order []string
	for _, column := range o.Features.ID {
		texts = append(texts, outboxsql.Column(column)+"::text")
		order = append(order, outboxsql.Column(column)+direction)
	}
	id := strings.Join(texts, ", ")
	if len(texts) > 1 {
		id = "ARRAY[" + id + "]::text"
	}
	wanted := outboxsql.Column(o.Features.Geom) + " IS NOT NULL"
	if o.Shape != nil && len(o.Shape.Only) > 0 {
		wanted = outboxsql.And(wanted, catalog.Selected(o.Shape))
	}
	searched := "SELECT " + id + " AS id, " + wanted + " AS wanted FROM " + pgquote.Table(o.Features.Table) + " AS t"
	if t := tables[o.Features.Table]; t == nil || !t.exists || hasUsualOrder(t.indexes, o.Features.ID[0]) { // otherwise the whole table would be sorted
		searched += " ORDER BY " + strings.Join(order, ", ")
	}
	query := "SELECT id FROM (" + searched + " LIMIT $1) AS searched WHERE wanted AND id IS NOT NULL LIMIT $2"

	err = outboxsql.Reading(ctx, sql, func(tx pgx.Tx) error {
		rows, _ := tx.Query(ctx, query, searchedFeatures, sampledFeatures) // CollectRows returns the error
		ids, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	return ids, err
}

func hasUsualOrder(indexes outboxsql.Indexes, column string) bool {
	index, found := indexes.Ordering(column)
	return found && !index.NullsFirst
}
