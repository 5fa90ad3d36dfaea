package doctor

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const (
	// An outbox with fewer rows and bytes than these is small.
	manyRows  = 100_000
	manyBytes = 1 << 30

	day = 24 * time.Hour
	// cleanedWithin is the longest time that is expected between two runs of a job that deletes rows.
	cleanedWithin = 7 * day
)

// growth is what PostgreSQL's statistics say about an outbox. They do not count the rows of dropped partitions, so partitions for a range
// or a list of values are left out.
type growth struct {
	rows, bytes       float64
	inserted, deleted float64
	counting          time.Duration // the statistics were kept for at least this long
	oldest            *float64      // the age of the oldest row that ANALYZE has sampled, in seconds; nil if it is not known
	leftOut           bool          // some partitions are left out
}

// checkGrowth finds outboxes from which nothing removes rows, or for which tidegate maintain lacks something. It reads no table.
func checkGrowth(_ context.Context, f *Facts) []Finding {
	if f.tablesErr != nil {
		return one(couldNotCheck("the tables", f.tablesErr))
	}
	return f.eachOutbox(growthOf)
}

func growthOf(ctx context.Context, f *Facts, _ int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if o.Replayable() != nil || t.outbox == nil { // the check "columns" reports the latter
		return nil
	}
	if locked := f.lockOn(o); locked != nil {
		return locked
	}

	g, err := readGrowth(ctx, f.sql, t.outbox)
	if err != nil {
		return one(couldNotCheck("the table's statistics", err))
	}
	return append(one(growthFinding(f.config, o, t.outbox, g)), f.retention(ctx, o, t)...)
}

// readGrowth sums the statistics of a table. Of its partitions, it follows only those that stay: the default one, and those by hash.
func readGrowth(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (g growth, err error) {
	oldest := "NULL::timestamptz"
	if name := t.CreatedName(); name != "" {
		typ := "timestamptz"
		if t.Times().CreatedInMillis() {
			typ = "bigint"
		} else if t.Times().CreatedWithoutZone() {
			typ = "timestamp"
		}
		oldest = fmt.Sprintf(`(SELECT min(%[1]s) FROM (SELECT unnest(histogram_bounds::text::text[] || most_common_vals::text::text[])::%[2]s AS %[3]s
			FROM pg_stats WHERE (schemaname, tablename, attname) = (s.schemaname, s.relname, %[4]s)) t WHERE isfinite(%[1]s))`,
			t.Times().CreatedAt(), typ, pgquote.Ident(name), pgquote.Literal(name))
	}

	query := `WITH RECURSIVE part (oid, stays) AS (
			SELECT c.oid, true FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname || '.' || c.relname = $1
			UNION ALL SELECT c.oid, coalesce(pg_get_expr(c.relpartbound, c.oid) ~ '^(DEFAULT|FOR VALUES WITH)', false)
			FROM part JOIN pg_inherits i ON i.inhparent = part.oid JOIN pg_class c ON c.oid = i.inhrelid WHERE part.stays)
		SELECT coalesce(sum(greatest(c.reltuples, 0)), 0)::float8, coalesce(sum(pg_total_relation_size(c.oid)), 0)::float8,
			coalesce(sum(s.n_tup_ins), 0)::float8, coalesce(sum(s.n_tup_del), 0)::float8,
			now() - greatest(pg_postmaster_start_time(), (SELECT stats_reset FROM pg_stat_database WHERE datname = current_database())),
			extract(epoch FROM now() - min(` + oldest + `))::float8, EXISTS (SELECT FROM part WHERE NOT stays)
		FROM part JOIN pg_class c USING (oid) JOIN pg_stat_all_tables s ON s.relid = c.oid WHERE part.stays AND c.relkind = 'r'`
	err = sql.QueryRow(ctx, query, t.Name).Scan(&g.rows, &g.bytes, &g.inserted, &g.deleted, &g.counting, &g.oldest, &g.leftOut)
	return g, err
}

// leastKeep returns the shortest retention.keep to advise: a day more than the max_age of any stream, and than cleanedWithin.
func leastKeep(cfg *config.Config) time.Duration {
	least := cleanedWithin + day
	for _, s := range cfg.Streams {
		least = max(least, s.MaxAge+day)
	}
	return least
}

// growthFinding warns if the statistics show that the outbox only grows. In doubt the finding is ok, but an outbox without created_at is judged
// without the age of its rows.
func growthFinding(cfg *config.Config, o *source.Outbox, t *outboxsql.Table, g growth) Finding {
	keep := cfg.Retention.Keep
	least := leastKeep(cfg)
	size := fmt.Sprintf("about %s (%s)", units.Rows(int64(g.rows)), units.Size(g.bytes))
	if g.leftOut {
		size += " outside partitions that can be dropped"
	}

	small := g.rows < manyRows && g.bytes < manyBytes
	countedTooBriefly := g.inserted < g.rows/2 && g.counting < cleanedWithin
	switch {
	case g.rows == 0 || small:
		return ok("%s", size)
	case g.deleted > g.inserted/100:
		return ok("%s; rows are being deleted", size)
	case g.inserted == 0 || countedTooBriefly:
		return ok("%s; the statistics do not show yet whether it only grows", size)
	case g.oldest != nil && *g.oldest < max(least, 2*keep).Seconds(): // after tidegate accept, no row is deleted for another retention.keep
		return ok("%s; none is much older than retention.keep would allow", size)
	case g.oldest == nil && t.CreatedName() != "":
		return ok("%s; the role sees no statistics of their age", size)
	}

	if g.oldest != nil {
		size += fmt.Sprintf(", the oldest from %.0f days ago", *g.oldest/day.Seconds())
	}
	var fix []Step
	if t.CreatedName() == "" {
		fix = append(fix, step(Do, "for outbox %s, map columns.created_at to a column with the time of the insert", o.Table.Name))
	}
	run := step(Do, "run tidegate maintain every hour: see docs/maintenance.md")

	if keep > 0 {
		return found(Warn, "the outbox only grows: "+size+"; retention.keep is set, but no rows are deleted", append(fix, run)...)
	}
	hours := strconv.Itoa(int((least + time.Hour - 1) / time.Hour))
	return found(Warn, "the outbox only grows: "+size+"; nothing deletes rows, and retention.keep is not set", append(fix, step(Config, "retention.keep: %sh", hours), run)...)
}
