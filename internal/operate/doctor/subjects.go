package doctor

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/router"
)

// bytesPerSubject is the server memory that a subject takes. Measured with nats-server 2.15: 230 to 245 bytes.
const bytesPerSubject = 240

// advisedPartitions leaves room for many applications with a consumer for each partition. By default, nats-server 2.15 allows a stream
// 1,000 consumers, and does not tell clients about that limit.
const advisedPartitions = 16

const tooManySubjects = ": above a million, the server no longer saves its subject index, and reads the whole stream when it restarts"

// checkSubjects counts the subjects of each stream, and estimates how many each outbox's rows produce.
func checkSubjects(_ context.Context, f *Facts) []Finding {
	var all []Finding
	for _, s := range f.streams {
		if s.err == nil && s.review.Exists { // checkStream reports the others
			all = append(all, f.storedSubjects(s).of(s.name))
		}
	}

	return append(all, f.eachOutbox(unlessLocked(subjectsOf))...)
}

func subjectsOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if t == nil || !t.exists {
		return one(notChecked("the table does not exist (table)"))
	}
	if t.outbox == nil {
		return one(notChecked("the mapping does not fit the table (columns)"))
	}
	return one(f.subjects(ctx, i, o, t))
}

// storedSubjects judges the subjects that a stream has, including those of deleted rows and of other writers.
func (f *Facts) storedSubjects(s *stream) Finding {
	count := float64(s.info.State.NumSubjects)
	seen := fmt.Sprintf("subjects in the stream: %.0f, which %s about %s of server memory",
		count, units.Agree(s.info.State.NumSubjects, "takes", "take"), units.Size(count*bytesPerSubject))
	if count <= f.options.maxSubjects() {
		return ok("%s", seen)
	}

	var fix []Step
	for i, o := range f.outboxes {
		if o.StreamName == s.name && growingToken.MatchString(f.config.Outboxes[i].Subject) {
			fix = append(fix, f.fewerSubjects(i, o))
		}
	}
	if len(fix) == 0 {
		fix = append(fix, step(Do, "if a published table or another writer still adds subjects, divide them among several streams"))
	}
	fix = append(fix, step(Do, "stored messages keep their subjects, so the number falls only as they expire or are removed"))
	return found(Warn, seen+tooManySubjects, fix...)
}

// growingToken matches the placeholders that can have any number of values.
var growingToken = regexp.MustCompile(`\{(aggregate_id|feature_id|routing_key|h3|column:)`)

// fewerSubjects returns the step that bounds the subjects of the i-th outbox.
func (f *Facts) fewerSubjects(i int, o *source.Outbox) Step {
	partitions := advisedPartitions
	for _, s := range f.streams {
		if s.name == o.StreamName && s.info != nil {
			limit, _ := fitness.MaxConsumers(f.nats, f.account, &s.info.Config)
			partitions = partitionsWithin(s.info.State.Consumers, limit)
		}
	}
	return step(Config, "outboxes[%d].subject: %q", i, partitionedSubject(f.config.Outboxes[i].Subject, o.Table.Collection, partitions))
}

// partitionsWithin returns how many partitions can have a consumer each, beside the existing consumers. A limit of 0 is none.
func partitionsWithin(existing, limit int) int {
	const spare = 2 // for the reads of the bridge and of a command
	if limit == 0 {
		return advisedPartitions
	}
	return max(min(advisedPartitions, limit-existing-spare), 1)
}

// subjects estimates how many subjects the present rows of outbox i produce. t.outbox must be set.
func (f *Facts) subjects(ctx context.Context, i int, o *source.Outbox, t *tableFacts) Finding {
	template := f.config.Outboxes[i].Subject
	columns, partitions := columnsOf(template, t.outbox.Binding)
	if !strings.Contains(template, "{") {
		return ok("one subject: %s", template)
	}

	count, err := countDistinct(ctx, f.sql, o.Table.Name, columns, t)
	if err != nil {
		return couldNotSample("how many subjects its rows produce", err, letReadAll(f.database.role, t)...)
	}

	count *= math.Max(partitions, 1)
	subjectsTake := units.Agree(int64(math.RoundToEven(count)), "subject, which takes", "subjects, which take")
	seen := fmt.Sprintf("its present rows produce about %.0f %s about %s of server memory", count, subjectsTake, units.Size(count*bytesPerSubject))
	if count > f.options.maxSubjects() {
		return found(Warn, seen+tooManySubjects, f.fewerSubjects(i, o))
	}
	return ok("%s", seen)
}

// partitionedSubject returns a template with a bounded number of subjects: all aggregates share the partitions.
func partitionedSubject(template, collection string, partitions int) string {
	prefix, _, _ := strings.Cut(template, "{")
	if collection != "" {
		return fmt.Sprintf("%s{collection}.{partition:%d}", prefix, partitions)
	}
	return fmt.Sprintf("%s{aggregate_type}.{partition:%d}", prefix, partitions)
}

// columnsOf returns the columns that a template's tokens stand for, and the N of {partition:N}, or 0.
// The columns are in no fixed order. A token that SQL cannot count is left out, so it counts as one value.
func columnsOf(template string, b *event.Binding) (columns []string, partitions float64) {
	columns = router.Columns(template)
	for token, key := range map[string]string{
		"aggregate_type": "aggregate_type", "aggregate_id": "aggregate_id", "event_type": "event_type", "feature_id": "feature_id", "routing_key": "routing_key",
		"h3": "feature_id", // a feature has one cell at a time
	} {
		if !strings.Contains(template, "{"+token+"}") && !strings.Contains(template, "{"+token+"...}") {
			continue
		}

		// SQL does not look into JSON. A member has at most as many values as its column, but that says nothing about a type.
		f := b.Field(key)
		countable := f.Path == "" || key == "aggregate_id"
		for _, column := range f.Reads() {
			if countable && !slices.Contains(columns, column) {
				columns = append(columns, column)
			}
		}
	}

	if _, rest, ok := strings.Cut(template, "{partition:"); ok {
		_, _ = fmt.Sscanf(rest, "%f", &partitions)
	}
	return columns, partitions
}

// countDistinct returns the number of distinct values, from the planner's statistics. If there are none, it counts for at
// most two seconds. With several columns, these are their combinations. Without columns it returns 1.
func countDistinct(ctx context.Context, sql *pgx.Conn, name string, columns []string, t *tableFacts) (float64, error) {
	if len(columns) == 0 {
		return 1, nil
	}
	planned, err := estimateDistinct(ctx, sql, name, columns, t)
	if err != nil || planned > 0 {
		return planned, err
	}

	quoted := make([]string, len(columns))
	for i, c := range columns {
		quoted[i] = pgquote.Ident(c) + "::text" // json has no equality
	}

	tx, err := sql.BeginTx(ctx, pgx.TxOptions{BeginQuery: "BEGIN; " + evidence.SampleLimits + "; SET LOCAL row_security = off"})
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback(ctx) }()

	var n float64
	err = tx.QueryRow(ctx, fmt.Sprintf("SELECT count(*)::float8 FROM (SELECT DISTINCT %s FROM %s) d", strings.Join(quoted, ", "), pgquote.Table(name))).Scan(&n)
	return n, err
}

// estimateDistinct returns the planner's estimate of distinct values, or 0 if a column has no statistics.
func estimateDistinct(ctx context.Context, sql *pgx.Conn, name string, columns []string, t *tableFacts) (float64, error) {
	// exp(sum(ln(x))) is the product over the columns. A negative n_distinct is a share of the rows: -0.5 of 1,000 rows means 500 values.
	const query = `SELECT count(*)::int, coalesce(exp(sum(ln(greatest(CASE WHEN n_distinct < 0 THEN -n_distinct * greatest($4::float8, 1) ELSE n_distinct END, 1)))), 0)::float8
		FROM pg_stats WHERE schemaname = $1 AND tablename = $2 AND attname = ANY($3::text[]) AND NOT inherited`
	schema, table, _ := strings.Cut(name, ".")
	var have int
	var product float64
	if err := sql.QueryRow(ctx, query, schema, table, columns, t.rows).Scan(&have, &product); err != nil {
		return 0, err
	}
	if have < len(columns) {
		return 0, nil
	}
	return math.Min(product, math.Max(t.rows, 1)), nil
}
