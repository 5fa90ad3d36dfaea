package doctor

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/router"
)

// bytesPerSubject is the server memory that a subject takes. Measured with nats-server 2.15: 230 to 245 bytes.
const bytesPerSubject = 240

// checkSubjects estimates how many subjects each outbox's rows produce.
func checkSubjects(ctx context.Context, f *Facts) []Finding {
	var all []Finding
	for i, o := range f.outboxes {
		t := f.tables[o.Table.Name]
		if t == nil || !t.exists {
			all = append(all, found(Unknown, "not checked: the table does not exist (table)").of(o.Table.Name))
			continue
		}
		if t.outbox == nil {
			all = append(all, found(Unknown, "not checked: the mapping does not fit the table (columns)").of(o.Table.Name))
			continue
		}
		all = append(all, f.subjects(ctx, i, o, t).of(o.Table.Name))
	}
	return all
}

func (f *Facts) subjects(ctx context.Context, i int, o *source.Outbox, t *tableFacts) Finding {
	template := f.config.Outboxes[i].Subject
	columns, known := columnsOf(template, t.outbox.Binding)
	if !strings.Contains(template, "{") {
		return ok("one subject: %s", template)
	}
	count, err := f.distinct(ctx, o.Table.Name, columns, t)
	if err != nil {
		fix := f.letRead(o.Table.Name, t)
		if t.rowSecurity {
			fix = append(fix, seeEverything(f.database.role))
		}
		return uncounted("how many subjects its rows produce", err, fix...)
	}
	count *= math.Max(known, 1)
	seen := fmt.Sprintf("about %.0f subjects, which take about %s of server memory", count, units.Size(count*bytesPerSubject))
	if count > f.options.maxSubjects() {
		return found(Warn, seen+": above a million, the server no longer saves its subject index, and reads the whole stream when it restarts",
			step(Config, "outboxes[%d].subject: %q", i, fewer(template, o.Table.Collection)))
	}
	return ok("%s", seen)
}

// fewer returns a template with a bounded number of subjects: all aggregates share 1024 partitions.
func fewer(template, collection string) string {
	prefix, _, _ := strings.Cut(template, "{")
	if collection != "" {
		return prefix + "{collection}.{partition:1024}"
	}
	return prefix + "{aggregate_type}.{partition:1024}"
}

// columnsOf returns the columns that a template's tokens stand for, and the N of {partition:N}, or 0.
func columnsOf(template string, b *event.Binding) (columns []string, known float64) {
	columns = router.Columns(template)
	for token, key := range map[string]string{
		"aggregate_type": "aggregate_type", "aggregate_id": "aggregate_id", "event_type": "event_type", "feature_id": "feature_id", "routing_key": "routing_key",
		"h3": "feature_id", // a feature has one cell at a time
	} {
		if !strings.Contains(template, "{"+token+"}") && !strings.Contains(template, "{"+token+"...}") {
			continue
		}
		// SQL does not look into JSON. A member has at most as many values as its column, but that says nothing about a type.
		if f := b.Field(key); f.Column != "" && (f.Path == "" || key == "aggregate_id") && !slices.Contains(columns, f.Column) {
			columns = append(columns, f.Column)
		}
	}
	if _, rest, ok := strings.Cut(template, "{partition:"); ok {
		_, _ = fmt.Sscanf(rest, "%f", &known)
	}
	return columns, known
}

// distinct returns the number of distinct values, from the planner's statistics. If there are none, it counts for at
// most two seconds.
func (f *Facts) distinct(ctx context.Context, name string, columns []string, t *tableFacts) (float64, error) {
	if len(columns) == 0 {
		return 1, nil
	}
	planned, err := f.planned(ctx, name, columns, t)
	if err != nil || planned > 0 {
		return planned, err
	}
	if !hasTime(ctx) {
		return 0, context.DeadlineExceeded
	}
	quoted := make([]string, len(columns))
	for i, c := range columns {
		quoted[i] = pgquote.Ident(c) + "::text" // json has no equality
	}
	tx, err := f.sql.Begin(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback(ctx) }()
	if _, err := tx.Exec(ctx, sampleLimits+"; SET LOCAL row_security = off"); err != nil {
		return 0, err
	}
	var n float64
	err = tx.QueryRow(ctx, fmt.Sprintf("SELECT count(*)::float8 FROM (SELECT DISTINCT %s FROM %s) d", strings.Join(quoted, ", "), pgquote.Table(name))).Scan(&n)
	return n, err
}

// planned returns the planner's estimate of distinct values, or 0 if a column has no statistics.
func (f *Facts) planned(ctx context.Context, name string, columns []string, t *tableFacts) (float64, error) {
	const query = `SELECT count(*)::int, coalesce(exp(sum(ln(greatest(CASE WHEN n_distinct < 0 THEN -n_distinct * greatest($4::float8, 1) ELSE n_distinct END, 1)))), 0)::float8
		FROM pg_stats WHERE schemaname = $1 AND tablename = $2 AND attname = ANY($3::text[]) AND NOT inherited`
	schema, table, _ := strings.Cut(name, ".")
	var have int
	var product float64
	if err := f.sql.QueryRow(ctx, query, schema, table, columns, t.rows).Scan(&have, &product); err != nil {
		return 0, err
	}
	if have < len(columns) {
		return 0, nil
	}
	return math.Min(product, math.Max(t.rows, 1)), nil
}
