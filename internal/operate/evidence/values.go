package evidence

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// payloadRows is the number of payloads that are read. Each may be large.
const payloadRows = 200

// Repeats returns how many rows were sampled, and how many of them repeat the value that another has in a column.
func (t *Table) Repeats(ctx context.Context, column string) (repeats, rows int, err error) {
	sql := `SELECT count(v) - count(DISTINCT v), count(*) FROM ` + t.sample(outboxsql.Column(column)+`::text COLLATE "C" AS v`, sampleRows)
	err = t.count(ctx, sql, &repeats, &rows)
	return repeats, rows, err
}

// HasLargeObjects reports whether a column holds the numbers of large objects instead of their contents, as JPA's @Lob String can.
// Those of old rows may be unlinked.
func (t *Table) HasLargeObjects(ctx context.Context, column string) (bool, error) {
	const digits = `^[0-9]{1,10}$`
	sql := `SELECT count(v), count(*) FILTER (WHERE v ~ '` + digits + `'), count(*) FILTER (WHERE CASE WHEN v ~ '` + digits + `' THEN
		EXISTS (SELECT FROM pg_largeobject_metadata WHERE oid = least(v::bigint, 4294967295)::oid) END) FROM ` +
		t.sample(`left(`+outboxsql.Column(column)+`::text, 11) COLLATE "C" AS v`, payloadRows)

	var values, numbers, objects int
	err := t.count(ctx, sql, &values, &numbers, &objects)
	return objects > 0 && 2*numbers > values, err
}

// Delays is what a sample shows about a time before which a row may have to wait.
type Delays struct {
	Rows int
	// Filled is how many have a time, and Waiting how many have one that has not come.
	Filled, Waiting int
	// Prompt is how many were due within a minute of being written. Without a time of writing, it is those that are due now.
	Prompt int
}

// FillsEveryRow reports whether the application seems to write a time also if a row has no delay. A relay's retries fill only a few.
func (d Delays) FillsEveryRow() bool { return d.Prompt > 0 && 2*d.Filled > d.Rows }

// Delays samples a column of an outbox, which need not be its due column.
func (t *Table) Delays(ctx context.Context, of *outboxsql.Table, column string) (d Delays, err error) {
	delayed := *of
	delayed.Due = column
	prompt := delayed.Times().IsDue()
	if of.CreatedName() != "" {
		prompt = delayed.Times().DueAt() + " <= " + of.Times().CreatedAt() + " + interval '1 minute'"
	}

	values := outboxsql.Column(column) + " AS v, NOT " + delayed.Times().IsDue() + " AS waits, " + prompt + " AS prompt"
	sql := `SELECT count(*), count(v), count(*) FILTER (WHERE waits), count(v) FILTER (WHERE prompt) FROM ` + t.sample(values, sampleRows)
	err = t.count(ctx, sql, &d.Rows, &d.Filled, &d.Waiting, &d.Prompt)
	return d, err
}
