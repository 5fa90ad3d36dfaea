// Package roworder defines the order in which the rows of an outbox are read from its table: which column gives it, where rows with
// NULL or equal values go, and how to add such a column.
package roworder

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
)

// Default is the order column of tidegate's own tables.
const Default = "seq"

// Candidates returns the columns that may order a table, the preferred one first. configured is outboxes[].order_by.
func Candidates(configured, id string) []string {
	if configured != "" {
		return []string{configured}
	}
	return []string{Default, id}
}

// Column returns the first candidate that the table has, or "". Unless it is configured, the id must be an integer.
func Column(configured, id string, columns []event.Column) string {
	for i, name := range Candidates(configured, id) {
		if slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == name && (i == 0 || IsInteger(c)) }) {
			return name
		}
	}
	return ""
}

// IsInteger reports whether a column has one of the integer types.
func IsInteger(c event.Column) bool {
	return c.TypeOID == pgtype.Int8OID || c.TypeOID == pgtype.Int4OID || c.TypeOID == pgtype.Int2OID
}

// Order is the order of a table's rows. Its SQL is for a table with the alias t.
type Order struct {
	Column          string
	Nullable        bool
	unique, counted bool // a unique index covers just the column; a sequence fills it
	binding         *event.Binding
}

// Querier is a connection or a transaction.
type Querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Read returns the order by a column. It needs no privilege on the table.
func Read(ctx context.Context, q Querier, table, column string, b *event.Binding) (Order, error) {
	const query = `SELECT NOT a.attnotnull,
 EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum AND i.indpred IS NULL),
 a.attidentity <> '' OR EXISTS (SELECT FROM pg_attrdef d WHERE d.adrelid = c.oid AND d.adnum = a.attnum AND pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%')
 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid
 WHERE n.nspname = $1 AND c.relname = $2 AND a.attname = $3`
	o := Order{Column: column, binding: b}
	schema, name, _ := strings.Cut(table, ".")
	if err := q.QueryRow(ctx, query, schema, name, column).Scan(&o.Nullable, &o.unique, &o.counted); err != nil {
		return o, fmt.Errorf("read constraints of column %s of %s: %w", column, table, err)
	}
	return o, nil
}

// Hint is what to do about a Doubt.
const Hint = "set outboxes[].order_by to a NOT NULL column that a sequence fills"

// Doubt returns why the column may not order all rows, or "".
func (o Order) Doubt() string {
	switch {
	case o.Nullable:
		return "column " + o.Column + " allows NULL: such rows are read first, and may be out of order"
	case !o.unique && !o.counted:
		return "column " + o.Column + " allows equal values: such rows may be out of order"
	}
	return ""
}

// SQL returns the list for ORDER BY. NULL comes first, as in rows that are older than the column.
func (o Order) SQL() string { return o.first() + o.Ties() }

// Repeatable is like SQL, but gives the same order in every read of a snapshot. It leaves out cmin, which another transaction overwrites
// when it updates or deletes the row.
func (o Order) Repeatable() string { return o.first() + o.ties("") }

func (o Order) first() string {
	if o.Nullable { // only then, because an ordinary index does not have this order
		return column(o.Column) + " NULLS FIRST"
	}
	return column(o.Column)
}

// Ties returns what follows the column in ORDER BY, with a leading comma; "" if no two rows can have the same value.
func (o Order) Ties() string { return o.ties(byStatement) }

func (o Order) ties(statement string) string {
	if o.unique && !o.Nullable {
		return ""
	}
	list := ", "
	others := slices.DeleteFunc(slices.Clone(o.binding.Columns()), func(c event.Column) bool { return c.Name == o.Column || !IsInteger(c) })
	if next := Column("", o.binding.IDColumn(), others); next != "" {
		list += column(next) + ", "
	}
	return list + written(o.binding.CreatedAtColumn(), statement)
}

const byStatement = "t.cmin::text::bigint, "

// written returns the best guess at the order of inserts: by transaction, by statement, and by place on disk. The last alone is wrong as
// soon as a row is updated or fills a gap. xmin is second choice, because savepoints and updates change it.
func written(created, statement string) string {
	transaction := "age(t.xmin) DESC"
	if created != "" {
		transaction = column(created)
	}
	return transaction + ", " + statement + "t.tableoid, t.ctid"
}

func column(name string) string { return "t." + pgx.Identifier{name}.Sanitize() }

// AddColumn returns one statement that adds an identity column, and numbers the existing rows by the column created, which may be "".
// ADD COLUMN … IDENTITY alone would number them by their place on disk. name must not need quotes.
func AddColumn(table, name, created string) string {
	table = pgx.Identifier(strings.SplitN(table, ".", 2)).Sanitize()
	body := fmt.Sprintf("BEGIN SET LOCAL lock_timeout = '5s'; ALTER TABLE %[1]s ADD COLUMN %[2]s bigint; "+
		"UPDATE %[1]s AS o SET %[2]s = r.n FROM (SELECT t.tableoid AS rel, t.ctid AS tid, row_number() OVER (ORDER BY %[3]s) AS n FROM %[1]s AS t) AS r "+
		"WHERE o.tableoid = r.rel AND o.ctid = r.tid; "+
		"ALTER TABLE %[1]s ALTER %[2]s SET NOT NULL, ALTER %[2]s ADD GENERATED ALWAYS AS IDENTITY; "+
		"PERFORM setval(pg_get_serial_sequence('%[4]s', '%[2]s'), max(%[2]s)) FROM %[1]s; END",
		table, name, written(created, byStatement), strings.ReplaceAll(table, "'", "''"))
	quote := "$$"
	for n := 1; strings.Contains(body, quote); n++ {
		quote = fmt.Sprintf("$tidegate%d$", n)
	}
	return "DO " + quote + " " + body + " " + quote
}
