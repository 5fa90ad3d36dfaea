// Package evidence checks what a mapping assumes about an outbox against the table: its constraints, its statistics, and a bounded sample
// of its rows. It has a check for each assumption that can reorder, skip or delete events. init drops a guess that the table contradicts,
// and doctor warns of such a key.
package evidence

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// sampleRows is the most rows that a check reads.
const sampleRows = 10_000

// SampleLimits is the SQL that limits the time of a sample. The wait for a lock ends first, so that a locked table is told from a large one.
const SampleLimits = "SET LOCAL statement_timeout = '2s'; SET LOCAL lock_timeout = '1500ms'"

// Table is an outbox that can be asked for evidence.
type Table struct {
	conn    *pgx.Conn
	name    string
	columns []event.Column
	// counter is a column that grows with each insert, and has a unique index. It is "" if there is none.
	counter string
}

// Open reads a table's definition. It needs no privilege.
func Open(ctx context.Context, conn *pgx.Conn, name string) (*Table, error) {
	columns, err := outboxsql.Columns(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	growth, err := outboxsql.ReadGrowth(ctx, conn, name)
	if err != nil {
		return nil, err
	}

	return open(ctx, conn, name, columns, func(column string) outboxsql.Growth { return growth[column] })
}

// Of is Open for an outbox that is described already.
func Of(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table) (*Table, error) {
	return open(ctx, conn, t.Name, t.Binding.Columns(), t.GrowthOf)
}

func open(ctx context.Context, conn *pgx.Conn, name string, columns []event.Column, growthOf func(string) outboxsql.Growth) (*Table, error) {
	t := &Table{conn: conn, name: name, columns: columns}
	for _, c := range columns {
		if g := growthOf(c.Name); g.Filler != outboxsql.BySequence || g.Nullable {
			continue
		}
		unique, err := outboxsql.IsUnique(ctx, conn, name, []string{c.Name})
		if err != nil {
			return nil, fmt.Errorf("read the indexes of %s: %w", name, err)
		}
		if unique {
			t.counter = c.Name
			break
		}
	}
	return t, nil
}

// typeOf returns the type of a column, or 0 if the table has none of that name.
func (t *Table) typeOf(column string) uint32 {
	if i := slices.IndexFunc(t.columns, func(c event.Column) bool { return c.Name == column }); i >= 0 {
		return t.columns[i].TypeOID
	}
	return 0
}

// sample returns a subquery s with some values of the newest rows, or of any rows if no index finds those.
func (t *Table) sample(values string, rows int) string {
	order := ""
	if t.counter != "" {
		order = " ORDER BY " + outboxsql.Column(t.counter) + " DESC"
	}
	return fmt.Sprintf("(SELECT %s FROM %s AS t%s LIMIT %d) AS s", values, outboxsql.Quote(t.name), order, rows)
}

// ReadRows runs a query in a transaction that cannot write. settings are the SET LOCAL statements that limit its time.
func ReadRows(ctx context.Context, conn *pgx.Conn, settings, sql string, each func(decoder.Tuple)) error {
	begin := pgx.TxOptions{BeginQuery: "BEGIN READ ONLY; " + settings} // one round trip
	return pgx.BeginTxFunc(ctx, conn, begin, func(tx pgx.Tx) error {
		return outboxsql.Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			each(row)
			return nil
		})
	})
}

// read runs a query within SampleLimits.
func (t *Table) read(ctx context.Context, sql string, each func(decoder.Tuple)) error {
	if err := ReadRows(ctx, t.conn, SampleLimits, sql, each); err != nil {
		return fmt.Errorf("sample the rows of %s: %w", t.name, err)
	}
	return nil
}

// count runs a query that returns one row of counts.
func (t *Table) count(ctx context.Context, sql string, counts ...*int) error {
	return t.read(ctx, sql, func(row decoder.Tuple) {
		for i, n := range counts {
			*n = int(number(row[i]))
		}
	})
}
