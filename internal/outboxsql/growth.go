package outboxsql

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Filler is what gives a column its value in a new row.
type Filler int

const (
	// ByApplication is any value about which the catalog proves nothing. That includes a sequence from which the application takes blocks
	// of ids, and a time without a zone, which depends on the session that writes it.
	ByApplication Filler = iota
	// ByTransactionStart is a default such as now(). A transaction that begins early and writes late has a low value.
	ByTransactionStart
	// ByCachedSequence is a sequence of which each session reserves several values.
	ByCachedSequence
	// ByClock is the default clock_timestamp(), with microseconds.
	ByClock
	// BySequence is an identity or a serial column.
	BySequence
)

// Growth is what the catalog says about the values that a column gets. It never comes from a sample: the ids of one instance of an
// application can agree with the clock until a second instance starts.
type Growth struct {
	Filler Filler
	// Sequence names the sequence of the column's identity or default, quoted for SQL. It is set even if its values do not grow.
	Sequence string
	Nullable bool
	// HasDefault means that an insert without the column gives it a value.
	HasDefault bool
	// Checked means that a CHECK constraint of the table reads the column, and Keyed that it is in the primary key or the partition key.
	// Those of a partition do not count.
	Checked, Keyed bool
}

// AlwaysFilled reports whether every new row has a value, unless its insert writes NULL on purpose.
func (g Growth) AlwaysFilled() bool { return !g.Nullable || g.HasDefault }

// Grows reports whether a row has a higher value than each row that was inserted before it. An insert that sets the column itself can
// break that, and so can a clock that is set back.
func (g Growth) Grows() bool { return g.Filler == BySequence || g.Filler == ByClock }

// GrowthOf returns how a column grows. A table from Describe or Partial has no column that grows.
func (t *Table) GrowthOf(column string) Growth { return t.growth[column] }

// GrowingColumns returns the columns that grow, in the table's order, but those of sequences first.
func (t *Table) GrowingColumns() (names []string) {
	for _, filler := range []Filler{BySequence, ByClock} {
		for _, c := range t.Binding.Columns() {
			if t.growth[c.Name].Filler == filler {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// columnDefault is a column's default as the catalog has it.
type columnDefault struct {
	Name     string
	Nullable bool
	// Clock and Start mean that the column is a timestamptz with microseconds, whose default is the present or the start of the transaction.
	Clock, Start bool
	Sequence     string
	// Counts means that the column gets the sequence's own values, and that these rise by one and never begin again.
	Counts     bool
	Cached     bool
	HasDefault bool

	Checked, Keyed bool
}

func (d columnDefault) filler() Filler {
	switch {
	case d.Counts && d.Cached:
		return ByCachedSequence
	case d.Counts:
		return BySequence
	case d.Clock:
		return ByClock
	case d.Start:
		return ByTransactionStart
	}
	return ByApplication
}

// ReadGrowth reads from the catalog how each column of a table grows. It needs no privilege on the table, and no lock: pg_get_expr would take
// one if it were given the table. The defaults stay on the server, because their text may not be convertible to UTF-8.
func ReadGrowth(ctx context.Context, q Querier, table string) (map[string]Growth, error) {
	all, err := readGrowth(ctx, q, []string{table}, []string{arrayLiteral(nil)})
	return all[0].growth, err
}

// addGrowth reads how the columns of tables grow, whether their orders are unique, and what KeyForm needs, in one query.
func addGrowth(ctx context.Context, q Querier, tables []*Table) error {
	if len(tables) == 0 {
		return nil
	}
	names, keys := make([]string, len(tables)), make([]string, len(tables))
	for i, t := range tables {
		names[i], keys[i] = t.Name, arrayLiteral(t.order.Columns)
	}

	all, err := readGrowth(ctx, q, names, keys)
	for i, t := range tables {
		t.growth, t.stored = all[i].growth, all[i].stored
		t.order.addConstraints(all[i].keyIsUnique)
	}
	return err
}

// arrayLiteral returns the text of a text[].
func arrayLiteral(items []string) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	return "{" + List(items, func(item string) string { return `"` + escape.Replace(item) + `"` }) + "}"
}

// tableGrowth is the result of readGrowth for one table.
type tableGrowth struct {
	growth      map[string]Growth
	keyIsUnique bool
	stored      storedAs
}

// inPartitionKey is the condition that the column a is in its table's partition key, also inside an expression. PostgreSQL records such a
// column as an internal dependency of its table.
const inPartitionKey = `EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = a.attrelid AND objsubid = a.attnum AND deptype = 'i')`

// readGrowth is ReadGrowth for each table, and in the same round trip IsUnique for its key, which is an arrayLiteral of columns. There is a
// result for each table, also after an error.
func readGrowth(ctx context.Context, q Querier, tables, keys []string) ([]tableGrowth, error) {
	query := `WITH wanted AS MATERIALIZED (SELECT named.n, found.oid, ` + isUniqueSQL("found.oid", "named.key") + ` AS is_unique
			FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS named (name, key, n), LATERAL (` + pgcatalog.OIDOfNamed + `) AS found)
		SELECT wanted.n, wanted.is_unique, (SELECT oid FROM pg_database WHERE datname = current_database()), wanted.oid, a.attnum, a.atttypmod,
		a.attname::text, NOT a.attnotnull, (exact_time AND given = 'clock_timestamp()') IS TRUE,
		(exact_time AND given IN ('now()', 'CURRENT_TIMESTAMP', 'transaction_timestamp()', 'statement_timestamp()')) IS TRUE,
		coalesce((pg_identify_object('pg_class'::regclass, s.seqrelid, 0)).identity, ''),
		coalesce(s.seqincrement = 1 AND NOT s.seqcycle AND (given IS NULL OR given ~ '^nextval\(''([^'']|'''')*''::regclass\)$'), false),
		coalesce(s.seqcache > 1, false), given IS NOT NULL, 'c' = ANY (constraints), 'p' = ANY (constraints) OR ` + inPartitionKey + `
		FROM wanted JOIN pg_attribute a ON a.attrelid = wanted.oid
		LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum AND a.attgenerated = ''
		CROSS JOIN pg_get_expr(d.adbin, 0) AS given
		CROSS JOIN LATERAL (SELECT ARRAY(SELECT contype FROM pg_constraint WHERE conrelid = a.attrelid AND a.attnum = ANY (conkey)) AS constraints) AS held
		CROSS JOIN LATERAL (SELECT a.atttypid = 'timestamptz'::regtype AND a.atttypmod IN (-1, 6) AS exact_time) AS typed
		LEFT JOIN LATERAL (SELECT s.* FROM pg_sequence s WHERE s.seqrelid IN (
			SELECT objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = a.attrelid AND refobjsubid = a.attnum
				AND classid = 'pg_class'::regclass AND deptype = 'i'
			UNION ALL SELECT refobjid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid
				AND refclassid = 'pg_class'::regclass) LIMIT 1) AS s ON true
		WHERE a.attnum > 0 AND NOT a.attisdropped`
	type result struct {
		// Table counts from 1.
		Table              int
		KeyIsUnique        bool
		Database, Relation uint32
		Number             int16
		Modifier           int32
		columnDefault
	}
	all := make([]tableGrowth, len(tables))
	rows, _ := q.Query(ctx, query, tables, keys) // CollectRows returns its error
	defaults, err := pgx.CollectRows(rows, pgx.RowToStructByPos[result])
	if err != nil {
		return all, fmt.Errorf("read defaults of %s: %w", units.NameOrNumber(tables), err)
	}

	for _, d := range defaults {
		t := &all[d.Table-1]
		if t.growth == nil {
			t.growth = map[string]Growth{}
			t.stored = storedAs{database: d.Database, relation: d.Relation, columns: map[string]KeyColumn{}}
		}
		t.growth[d.Name] = Growth{Filler: d.filler(), Sequence: d.Sequence, Nullable: d.Nullable, HasDefault: d.HasDefault, Checked: d.Checked, Keyed: d.Keyed}
		t.stored.columns[d.Name] = KeyColumn{Name: d.Name, Number: d.Number, Modifier: d.Modifier}
		t.keyIsUnique = d.KeyIsUnique
	}
	return all, nil
}
