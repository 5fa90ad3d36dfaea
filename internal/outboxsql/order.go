package outboxsql

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// Seq is the order column of tidegate's own tables.
const Seq = "seq"

// bytewise sorts text by its bytes. Ids that grow, such as KSUIDs, do not grow in the collation of a language.
const bytewise = ` COLLATE "C"`

// Order is the order of a table's rows.
type Order struct {
	Columns []string
	// Nullable means that the first column allows NULL.
	Nullable bool
	// Integer means that there is one column, which has an integer type and is no time.
	Integer bool
	// ByTime means that the first column is a time.
	ByTime bool
	// ByVersion means that the first column numbers the events of each aggregate, so it does not grow from one aggregate to the next.
	ByVersion bool

	table *Table
	// guessed means that no column defines the order.
	guessed bool
	// nullable holds those of Columns that allow NULL.
	nullable []string
	// unique means that some unique index has no other columns than these.
	unique bool
	// counted means that a sequence fills one of the columns.
	counted bool
}

// Order returns the order of the rows. If no column defines it, the error is an *OrderError, and the order is the best guess: by
// created_at, else by id.
func (t *Table) Order() (Order, error) {
	if t.order.guessed {
		return t.order, &OrderError{t.Name, t.CreatedName()}
	}
	return t.order, nil
}

// chooseOrder returns the order by order_by, else by seq, else by an integer id, else a guess. Without order_by, the due column comes first. It
// uses only names and types: addConstraints adds the rest.
func (t *Table) chooseOrder() Order {
	o := Order{table: t, Columns: t.OrderBy}
	switch {
	case len(o.Columns) > 0:
	case t.Has(Seq):
		o.Columns = []string{Seq}
	case isInteger(t.TypeOf(t.IDName())):
		o.Columns = []string{t.IDName()}
	default:
		o.Columns = []string{cmp.Or(t.CreatedName(), t.IDName())}
		o.guessed = true
	}
	if t.Due != "" && len(t.OrderBy) == 0 {
		o.Columns = slices.Insert(t.lasting(o.Columns), 0, t.Due)
	}
	first := o.Columns[0]
	o.ByTime = isTime(t.TypeOf(first)) || first == t.CreatedName()
	isVersion := t.Binding != nil && first == t.Binding.Field("version").Column
	o.ByVersion = isVersion && !slices.Contains(t.Counters(), first) && t.CreatedName() != ""
	o.Integer = len(o.Columns) == 1 && isInteger(t.TypeOf(first)) && !o.ByTime
	return o
}

// Numbered reports whether the default order has its integer column.
func (t *Table) Numbered() bool {
	own := t.lasting(t.order.Columns)
	return len(own) == 1 && isInteger(t.TypeOf(own[0])) && own[0] != t.CreatedName()
}

// Pollable reports whether polling has an order for the rows.
func (t *Table) Pollable() bool { return len(t.OrderBy) > 0 || t.Numbered() }

// Counters returns those of seq and the id that are integer columns.
func (t *Table) Counters() []string {
	return slices.DeleteFunc([]string{Seq, t.IDName()}, func(name string) bool { return !isInteger(t.TypeOf(name)) })
}

// Growing returns the columns whose values grow with newer rows, the best first, for a caller that looks for one with an index.
func (t *Table) Growing() []string {
	names := append(t.Counters(), t.CreatedName())
	if !t.order.guessed && !t.order.ByVersion {
		names = slices.Insert(names, 0, t.leading()...)
	}
	return names
}

// leading returns the first order column other than the due column, if there is one.
func (t *Table) leading() []string {
	own := t.lasting(t.order.Columns)
	return own[:min(1, len(own))]
}

// addConstraints completes the result of chooseOrder. unique is the result of IsUnique for its columns. Call it once, after the table's growth
// was read. Without that, no column counts as nullable, or as filled by a sequence.
func (o *Order) addConstraints(unique bool) {
	for _, name := range o.Columns {
		g := o.table.GrowthOf(name)
		if g.Nullable {
			o.nullable = append(o.nullable, name)
		}
		o.counted = o.counted || g.Sequence != ""
	}
	o.unique = unique
	o.Nullable = slices.Contains(o.nullable, o.Columns[0])
	if o.counted { // a version from a sequence grows across aggregates
		o.ByVersion = false
	}
}

// isUniqueSQL returns the condition of IsUnique. Its arguments are SQL: the table's OID, and the list of columns.
func isUniqueSQL(table, columns string) string {
	return `EXISTS (SELECT FROM pg_index WHERE indrelid = ` + table + ` AND indisunique AND indisvalid AND indpred IS NULL
	AND (indkey::int2[])[0:indnkeyatts - 1] <@ ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = indrelid AND attname = ANY (` + columns + `::text[])))`
}

// IsUnique reports whether a unique index of a table has only columns of a list.
func IsUnique(ctx context.Context, q Querier, table string, columns []string) (unique bool, err error) {
	err = q.QueryRow(ctx, "SELECT "+isUniqueSQL("("+oidOfName+")", "$2"), table, columns).Scan(&unique)
	return unique, err
}

// String returns the names of the columns.
func (o Order) String() string { return strings.Join(o.Columns, ", ") }

// Lead returns the first order column other than the due column, or "" if there is none.
func (o Order) Lead() string { return cmp.Or(o.table.leading()...) }

// LedBy returns the order that begins with a column. The rows that are older than an added column all have 0 in it, so they keep
// their former order behind it, unless equal values are ordered that way in any case.
// A due column still comes before it. column need not exist yet.
func (o Order) LedBy(column string) (order []string) {
	t := o.table
	if column == o.Lead() {
		return o.Columns
	}
	if t.Due != "" {
		order = []string{t.Due}
	}
	order = append(order, column)
	former := slices.DeleteFunc(slices.Clone(t.OrderBy), func(name string) bool { return name == t.Due })
	if t.Has(column) || slices.Equal(former, []string{t.CreatedName()}) {
		return order
	}
	return append(order, former...)
}

// Doubt returns why the events of an aggregate may be in another order than they were written in, or "". It assumes that their writers
// lock the aggregate, and that no row has a time in the due column.
func (o Order) Doubt() string {
	lead := o.Lead()
	switch g := o.table.GrowthOf(lead); {
	case lead == "":
		return "rows with the same time in " + o.table.Due + " have no order"
	case g.Nullable:
		return "column " + lead + " allows NULL"
	case g.Grows(), o.ByVersion:
		return ""
	case g.Filler == ByCachedSequence:
		return "sessions take several values of " + lead + " at once"
	case g.Filler == ByTransactionStart:
		return "column " + lead + " has the time at which the transaction began"
	case g.Sequence != "":
		return "the sequence of " + lead + " does not number the rows one by one"
	}
	return "no sequence fills column " + lead
}

// Keys returns the columns as they are sorted and compared.
func (o Order) Keys() []string {
	keys := make([]string, len(o.Columns))
	for i, name := range o.Columns {
		keys[i] = "t." + o.table.types().sortKey(name)
	}
	return keys
}

func (c columnTypes) sortKey(column string) string {
	if isText(c.of(column)) {
		return ident(column) + bytewise
	}
	return ident(column)
}

// SQL returns the list for ORDER BY. NULL comes first, as in rows that are older than the column.
func (o Order) SQL() string { return o.sorted(o.Columns[0]) + o.TieBreakers() }

func (o Order) sorted(column string) string {
	key := "t." + o.table.types().sortKey(column)
	if slices.Contains(o.nullable, column) { // only then, because an ordinary index does not have this order
		key += " NULLS FIRST"
	}
	return key
}

// TieBreakers returns what follows the first column in ORDER BY, with a leading comma; "" if no two rows can have the same value.
func (o Order) TieBreakers() (sql string) {
	if len(o.Columns) > 1 {
		sql = ", " + List(o.Columns[1:], o.sorted)
	}
	if o.unique && len(o.nullable) == 0 {
		return sql
	}
	created := o.table.CreatedName()
	if others := slices.DeleteFunc(o.table.Counters(), func(name string) bool { return slices.Contains(o.Columns, name) }); len(others) > 0 {
		// A sequence gives equal values only to rows that are older than its column. It was added because the id does not grow.
		if o.counted && created != "" && !o.table.GrowthOf(others[0]).Grows() {
			sql += ", " + Column(created)
		}
		sql += ", " + Column(others[0])
	}
	if created == "" && o.ByTime {
		created = o.Columns[0]
	}
	return sql + ", " + o.written(created)
}

// PublishingKeys returns Keys for telling which of two rows was published first. A row whose due time is NULL, or was past when it was written,
// has not gone before older rows.
func (o Order) PublishingKeys() []string {
	if o.ByVersion {
		return []string{Column(o.table.CreatedName())}
	}
	keys := o.Keys()
	if o.table.Due != "" {
		keys[0] = o.table.Times().ReadyAt()
	}
	return keys
}

// Compare returns the condition that compares a row with the values that another row has in the leading PublishingKeys.
func (o Order) Compare(operator string, values []string) string {
	keys, columns := o.PublishingKeys()[:len(values)], o.Columns
	if o.ByVersion {
		columns = []string{o.table.CreatedName()}
	}
	bounds := make([]string, len(values))
	for i, value := range values {
		keys[i], bounds[i] = o.table.types().orderedSides(columns[i], keys[i], value)
	}
	return "(" + strings.Join(keys, ", ") + ") " + operator + " (" + strings.Join(bounds, ", ") + ")"
}

// written returns the best guess at the order of inserts: by transaction, by statement, and by place on disk. The last alone is wrong as
// soon as a row is updated or fills a gap. xmin is second choice, because savepoints and updates change it.
func (o Order) written(created string) string {
	var transaction string
	switch {
	case created == "":
		transaction = "age(t.xmin) DESC"
	case o.table.GrowthOf(created).Nullable: // rows that are older than the column keep the order that they had without it
		transaction = Column(created) + " NULLS FIRST, CASE WHEN " + Column(created) + " IS NULL THEN age(t.xmin) END DESC"
	default:
		transaction = Column(created)
	}
	return transaction + ", t.cmin::text::bigint, t.tableoid, t.ctid"
}

// OrderError means that no column defines the order in which a table's rows were written.
type OrderError struct {
	Table string
	// Created names the column of created_at. It is empty if there is none.
	Created string
}

func (e *OrderError) Error() string {
	return fmt.Sprintf("read table %s: no column defines the order of its rows: it has no column seq, and its id is not an integer", e.Table)
}

// Hint returns how to fix it.
func (e *OrderError) Hint() string {
	return "add one: " + e.SQL() + "; or name one with outboxes[].order_by"
}

// SQL returns the statement that adds the column.
func (e *OrderError) SQL() string {
	return AddColumn(e.Table, Seq)
}
