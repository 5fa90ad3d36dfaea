// Package outboxsql knows the SQL of an outbox table: its columns, the order of its rows, which rows are to be published, and how they
// are read and marked. Expressions and conditions are for the alias t. They never look into JSON, because one invalid row would fail the
// statement. They contain configured values as literals, so they must not become part of a format string.
package outboxsql

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Spec is an outbox table as it is configured.
type Spec struct {
	*event.Table
	// OrderBy names the order columns. If it is empty, they are Due, and then seq or an integer id.
	OrderBy []string
	// Due names the column with the time before which polling leaves a row alone. It may be empty.
	Due string
	// TimeZone is the zone of the times that have none. If it is empty, the session's default applies.
	TimeZone string
	// Published is outboxes[].published. MarkColumn adds its default.
	Published PublishedColumn
	// Marks means that polling marks published rows.
	Marks bool
	// Deletes means that polling deletes them. With a slot, neither is set.
	Deletes bool
	// MaxRow is publish.max_row, or 0 with polling. MaxPayload is 0 unless Within has set it. Rows that either allows are read whole.
	MaxRow, MaxPayload int
}

// Quoted returns the table's name, quoted for SQL.
func (s Spec) Quoted() string { return Quote(s.Name) }

// Table is a Spec with the columns that the table has. Its methods build expressions and conditions. A record, such as a Boundary or a
// Takeover, builds those for its own rows, and a read or a check is a function.
type Table struct {
	Spec
	Binding *event.Binding
	order   Order
	growth  map[string]Growth
	stored  storedAs
	// hiddenTypes is set by readHiddenTypes.
	hiddenTypes []uint32
	// markIsEnumDomain is set by readMarkKind.
	markIsEnumDomain bool
}

// Querier is a connection or a transaction.
type Querier interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Describe is Open without a server. It knows no constraints, and does not check configured values against their columns' types.
func Describe(s Spec, columns []event.Column) (*Table, error) {
	binding, err := s.BindColumns(columns)
	if err != nil {
		return nil, err
	}
	t := &Table{Spec: s, Binding: binding}
	if err := checkDue(t); err != nil {
		return nil, ofKey("due", err)
	}
	if err := t.require("order_by", s.OrderBy...); err != nil {
		return nil, ofKey("order_by", err)
	}
	if err := checkMark(t); err != nil {
		return nil, ofKey("published", err)
	}
	t.order = t.chooseOrder()
	return t, nil
}

// Partial is Describe for a caller that only counts rows, also while the table does not fit s.
func Partial(s Spec, columns []event.Column) *Table {
	t := &Table{Spec: s}
	t.Binding, _ = s.BindColumns(columns) // it has the columns that fit
	t.order = t.chooseOrder()
	return t
}

// require returns an error unless the table has the columns that a key names.
func (t *Table) require(key string, columns ...string) error {
	for _, name := range columns {
		if name != "" && !t.Has(name) {
			return &event.SchemaError{Table: t.Name, Column: name, Reason: "set as " + key + ", but not in the table"}
		}
	}
	return nil
}

// Has reports whether the table has a column.
func (t *Table) Has(column string) bool { return t.TypeOf(column) != 0 }

// TypeOf returns the OID of a column's type, or 0 if there is no such column.
func (t *Table) TypeOf(column string) uint32 { return t.types().of(column) }

// IsInteger reports whether a column has one of the integer types.
func IsInteger(c event.Column) bool { return isInteger(c.TypeOID) }

func isInteger(oid uint32) bool {
	return oid == pgtype.Int8OID || oid == pgtype.Int4OID || oid == pgtype.Int2OID
}

func isTime(oid uint32) bool {
	return oid == pgtype.TimestamptzOID || oid == pgtype.TimestampOID || oid == pgtype.DateOID
}

func isText(oid uint32) bool {
	return oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.BPCharOID
}

// IDName returns the name of the id's column.
func (t *Table) IDName() string { return t.Binding.IDColumn() }

// ID returns the id's column as SQL.
func (t *Table) ID() string { return Column(t.IDName()) }

// Key returns the two values that event.Binding.AppendKey takes, as a list for SELECT.
func (t *Table) Key() string { return t.ID() + ", " + Column(t.CreatedName()) }

// From returns the table with its alias, after the word FROM and a leading space.
func (s Spec) From() string { return fromTable(s.Name) }

func fromTable(table string) string { return " FROM " + Quote(table) + " AS t" }

// Quote returns schema.table, quoted for SQL.
func Quote(table string) string { return pgquote.Table(table) }

// Column returns a column of t as SQL; NULL if name is "".
func Column(name string) string {
	if name == "" {
		return "NULL"
	}
	return "t." + ident(name)
}

func ident(name string) string { return pgquote.Ident(name) }

// Literal quotes a value for either setting of standard_conforming_strings. PostgreSQL reads it as a value of the type that it is compared with.
func Literal(value string) string { return pgquote.Literal(value) }

// List applies sql to each item, and joins the results with commas.
func List(items []string, sql func(string) string) string {
	all := make([]string, len(items))
	for i, item := range items {
		all[i] = sql(item)
	}
	return strings.Join(all, ", ")
}

// And returns the condition that all terms hold. A term with OR needs parentheses.
func And(terms ...string) string {
	terms = slices.DeleteFunc(slices.Clone(terms), func(term string) bool { return term == "true" })
	if len(terms) == 0 {
		return "true"
	}
	return strings.Join(terms, " AND ")
}
