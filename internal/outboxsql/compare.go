package outboxsql

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
)

// columnTypes compares and sorts columns, whose types may not be built in.
type columnTypes struct {
	columns []event.Column
	// hidden holds the types whose operators are outside the search path.
	hidden []uint32
}

func (t *Table) types() columnTypes { return columnTypes{t.Binding.Columns(), t.hiddenTypes} }

func (c columnTypes) of(column string) uint32 {
	if i := columnIndex(c.columns, column); i >= 0 {
		return c.columns[i].TypeOID
	}
	return 0
}

// readHiddenTypes finds the types of the id, the aggregate and the order whose operators are outside the search path. Built-in types need no query.
func (t *Table) readHiddenTypes(ctx context.Context, q Querier) (err error) {
	a := t.Aggregate()
	var custom []uint32
	for _, column := range append([]string{t.IDName(), a.typ.Column, a.id.Column}, t.order.Columns...) {
		if t.types().isCustom(column) {
			custom = append(custom, t.TypeOf(column))
		}
	}
	if custom == nil {
		return nil
	}

	query := "SELECT type FROM unnest($1::oid[]) AS type WHERE " + pgcompare.HiddenSchema("type") + " IS NOT NULL"
	rows, _ := q.Query(ctx, query, custom) // CollectRows returns the error
	if t.hiddenTypes, err = pgx.CollectRows(rows, pgx.RowTo[uint32]); err != nil {
		return fmt.Errorf("read operators for the columns of %s: %w", t.Name, err)
	}
	return nil
}

func (c columnTypes) isCustom(column string) bool { return c.of(column) >= firstUserOID }

func (c columnTypes) isHidden(column string) bool { return slices.Contains(c.hidden, c.of(column)) }

// equatable returns a column as the left side of = or IN. Without its operators, it is compared as text, which no index supports.
func (c columnTypes) equatable(column string) string {
	if c.isHidden(column) {
		return Column(column) + "::text"
	}
	return c.base(column)
}

// base returns a column as a value of its base type, which has operators also if the column is a domain over an enum.
func (c columnTypes) base(column string) string {
	if c.isCustom(column) {
		return pgcompare.Base(Column(column))
	}
	return Column(column)
}

// equals returns the condition that a column has a value, which is a literal or a parameter.
func (c columnTypes) equals(column, value string) string {
	if c.isCustom(column) {
		value = pgcompare.Typed(value, c.equatable(column))
	}
	return c.equatable(column) + " = " + value
}

// IDIs returns the condition that a row's id is a literal or a parameter. If that is not of the id's type, the statement may fail: see NotOfType.
func (t *Table) IDIs(value string) string { return t.types().equals(t.IDName(), value) }

// IDIn is IDIs for one or more ids. Unlike HasID, it can use an index.
func (t *Table) IDIn(ids []string) string {
	if len(ids) == 1 { // only a longer list takes the type of a composite column
		return t.IDIs(Literal(ids[0]))
	}
	return t.types().equatable(t.IDName()) + " IN (" + List(ids, Literal) + ")"
}

// ordered returns key, which is a column as it is sorted, as one side of a comparison such as >. The comparison then agrees with ORDER BY.
func (c columnTypes) ordered(column, key string) string {
	switch {
	case c.isHidden(column): // Arrays compare their elements in the type's own order. They would take NULL for the greatest value.
		return "CASE WHEN " + key + " IS NOT NULL THEN ARRAY[" + pgcompare.Base(key) + "] END"
	case c.isCustom(column):
		return pgcompare.Base(key)
	}
	return key
}

// orderedSides returns the result of ordered, and a value as the other side.
func (c columnTypes) orderedSides(column, key, value string) (left, right string) {
	right = Literal(value)
	if c.isCustom(column) {
		right = c.ordered(column, pgcompare.Typed(right, key))
	}
	return c.ordered(column, key), right
}
