package evidence

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
)

// featureRows is the number of events whose features are looked for.
const featureRows = 200

// removal matches the types of events after which a feature is gone.
var removal = regexp.MustCompile(`(?i)delet|remov|destroy`)

// Features holds the versions that events name, by the id of their feature. Both are texts.
type Features map[string][]string

// Features returns the features of the newest events, except those that were deleted.
func (t *Table) Features(ctx context.Context, b *event.Binding) (Features, error) {
	text := func(key string) string { return outboxsql.Column(b.Field(key).Column) + "::text" }
	values := text("feature_id") + " AS id, " + text("feature_version") + " AS version, " + text("event_type") + " AS type"
	features, gone := Features{}, map[string]bool{}
	err := t.read(ctx, "SELECT id, version, type FROM "+t.sample(values, featureRows)+" WHERE id IS NOT NULL", func(row decoder.Tuple) {
		id := string(row[0].Data)
		features[id] = append(features[id], string(row[1].Data))
		gone[id] = gone[id] || removal.Match(row[2].Data)
	})
	maps.DeleteFunc(features, func(id string, _ []string) bool { return gone[id] })
	return features, err
}

// Fit counts what a table has of some features.
type Fit struct {
	Found int
	Same  int // in a version that an event names
	Older int // in a lower version than all events name, which speaks against the table
}

// FitOf looks for the features in a table. key and version are columns of that table.
func (t *Table) FitOf(ctx context.Context, features Features, table string, key []string, version string) (fit Fit, err error) {
	id := pgcompare.Base(outboxsql.Column(key[0]))
	if len(key) > 1 {
		var texts []string
		for _, column := range key {
			texts = append(texts, outboxsql.Column(column)+"::text")
		}
		id = "ARRAY[" + strings.Join(texts, ", ") + "]"
	}
	ids := []string{"NULL"}
	for text := range features {
		ids = append(ids, outboxsql.Literal(text))
	}

	sql := "SELECT DISTINCT (" + id + ")::text, " + outboxsql.Column(version) + "::text FROM " + outboxsql.Quote(table) + " AS t" +
		" WHERE " + id + " IN (" + strings.Join(ids, ", ") + ")"
	err = t.read(ctx, sql, func(row decoder.Tuple) {
		has, named := string(row[1].Data), features[string(row[0].Data)]
		fit.Found++
		switch {
		case slices.Contains(named, has):
			fit.Same++
		case isBelowAll(has, named):
			fit.Older++
		}
	})
	return fit, err
}

// isBelowAll reports whether all versions are numbers, and the first is lower than the others.
func isBelowAll(version string, others []string) bool {
	n, err := strconv.ParseInt(version, 10, 64)
	for _, other := range others {
		if m, err := strconv.ParseInt(other, 10, 64); err != nil || m <= n {
			return false
		}
	}
	return err == nil && len(others) > 0
}

// Statistics returns the live and the deleted rows of a table and its partitions, as PostgreSQL has counted them. It needs no privilege.
func (t *Table) Statistics(ctx context.Context, table string) (live, deleted int, err error) {
	sql := `WITH named AS (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname || '.' || c.relname = ` + outboxsql.Literal(table) + `)
		SELECT sum(pg_stat_get_live_tuples(oid)), sum(pg_stat_get_tuples_deleted(oid))
		FROM (TABLE named UNION SELECT relid::oid FROM named, pg_partition_tree(oid)) AS tree`
	err = t.count(ctx, sql, &live, &deleted)
	return live, deleted, err
}
