package outboxsql

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
)

// Partitions is the number of partitions into which polling divides an outbox. Indexes contain it, and indexes and parked rows contain
// the hashes of this file, so none of them may change.
const Partitions = 64

// Aggregate builds the SQL for the aggregate of a row.
type Aggregate struct {
	typ, id event.Field
	types   columnTypes
}

// Aggregate returns where the type and the id of a row's aggregate come from.
func (t *Table) Aggregate() Aggregate {
	if t.Kind == event.KindFeature {
		return Aggregate{event.Field{Value: t.Collection}, t.Binding.Field("feature_id"), t.types()}
	}
	return Aggregate{t.Binding.Field("aggregate_type"), t.Binding.Field("aggregate_id"), t.types()}
}

// inSQL reports whether SQL knows both the type and the id.
func (a Aggregate) inSQL() bool { return whole(a.typ) && whole(a.id) }

// columns returns the columns that the type and the id are read from.
func (a Aggregate) columns() []string { return slices.Concat(a.typ.Reads(), a.id.Reads()) }

// whole reports whether a field is made of whole columns or is a constant, so that SQL knows its value.
func whole(f event.Field) bool { return f.Path == "" && f.Before == "" && f.After == "" }

// ifNull returns the text that stands for NULL in a hash.
func ifNull(f event.Field) string {
	if f.Default != nil {
		return *f.Default
	}
	return ""
}

// partitionField returns the aggregate's id if it is made of whole columns, else a field without a column.
func (a Aggregate) partitionField() event.Field {
	if a.inSQL() { // otherwise the rows are read in one scan
		return a.id
	}
	return event.Field{}
}

// Partitioned reports whether rows are spread over the Partitions. Otherwise all are in partition 0.
func (a Aggregate) Partitioned() bool { return len(a.partitionField().Reads()) > 0 }

// Partition returns the expression for a row's partition. All rows of an aggregate have the same.
func (a Aggregate) Partition() string {
	if !a.Partitioned() {
		return "0"
	}
	return partitionOf(a.partitionField(), Column)
}

// partitionOf returns the expression for the partition of an aggregate id, which an index can have. column turns a name into SQL.
func partitionOf(id event.Field, column func(string) string) string {
	if id.Column != "" {
		return partition(hash(column(id.Column), Literal(ifNull(id))))
	}
	// No index can have the text of an array, so the hash of each column is the seed of the one before it.
	sql := "0"
	for _, name := range slices.Backward(id.Columns) {
		sql = "hashtextextended(" + column(name) + `::text COLLATE "C", ` + sql + ")"
	}
	return partition("coalesce(" + sql + ", 0)")
}

// composite returns the expression for an aggregate id of several columns, as event.Binding.Fill writes it. Unlike a cast, concat
// gives the text that the server sends, also for a boolean or a padded text.
func composite(columns []string) string {
	return "ARRAY[" + List(columns, func(name string) string {
		return "CASE WHEN num_nonnulls(" + Column(name) + ") = 1 THEN concat(" + Column(name) + `) COLLATE "C" END`
	}) + "]::text"
}

// IDHash returns the expression for a hash of a row's id.
func (t *Table) IDHash() string { return hash(t.ID(), "''") }

// Hash returns the expression for a hash of a row's aggregate. A row whose aggregate is unknown gets a hash of the expression
// own, so that no other waits behind it. ok is false if only event.Binding.Fill can tell the aggregate.
func (a Aggregate) Hash(own string) (sql string, ok bool) {
	if !a.inSQL() {
		return "", false
	}
	typ, id := a.typ, a.id
	sql = hash(Column(id.Column), Literal(ifNull(id)))
	if len(id.Columns) > 0 {
		sql = hash(composite(id.Columns), "''")
	}
	if typ.Column != "" {
		sql = "hashtextextended(coalesce(" + Column(typ.Column) + "::text, " + Literal(ifNull(typ)) + "), " + sql + ")"
	}
	var known []string
	for _, f := range []event.Field{id, typ} {
		if f.Column != "" && f.Default == nil {
			known = append(known, Column(f.Column)+" IS NOT NULL")
		}
	}
	return "CASE WHEN " + And(known...) + " THEN " + sql + " ELSE hashtextextended(" + own + "::text, 1) END", true
}

func partition(hash string) string { return "(" + hash + " & " + strconv.Itoa(Partitions-1) + ")::int" }

// hash returns the expression for the hash of a column. NULL has a hash too, so that rows without an aggregate id are found.
func hash(column, null string) string {
	return "hashtextextended(coalesce(" + column + "::text, " + null + "), 0)"
}

// Identity returns a list for SELECT like All, with NULL for the columns that neither a row's key nor its aggregate is read from.
// event.Binding.Fill finds both in such a row, although it returns an error. Unless parts is set, an aggregate that is only a part of a
// column is left out, because that column may be the payload.
func (t *Table) Identity(parts bool) string {
	if a := t.Aggregate(); parts || a.inSQL() {
		return t.keyAnd(a.columns()...)
	}
	return t.keyAnd()
}

// keyAnd returns a list for SELECT like All, with NULL for all columns but these and those of the key.
func (t *Table) keyAnd(columns ...string) string {
	columns = append(columns, t.IDName(), t.CreatedName())
	return List(t.names(), func(name string) string {
		if slices.Contains(columns, name) {
			return Column(name)
		}
		return "NULL"
	})
}

// Is returns a condition that all rows of an aggregate meet. Unless exact is true, others do too.
func (a Aggregate) Is(typ, id string) (condition string, exact bool) {
	cast := ""
	if strings.Contains(typ+id, "/") { // the name may be divided at the wrong slash, and its parts then need not fit their columns
		cast = "::text"
	}
	if ofType := a.hasValue(a.typ, typ, cast); ofType != "false" { // the id of another table's aggregate may not fit this column
		return And(ofType, a.hasValue(a.id, id, cast)), a.inSQL()
	}
	return "false", true
}

// IsNamed does what Is does, for a name of the form type/id.
func (a Aggregate) IsNamed(name string) (condition string, exact bool) {
	var conditions []string
	exact = true
	for typ, id := range Readings(name) {
		one, isExact := a.Is(typ, id)
		conditions = append(conditions, one)
		exact = exact && isExact
	}
	return Or(conditions...), exact
}

// HasID returns a condition that the rows of all aggregates with an id meet, whatever their type. Others may meet it too.
// If the id has several columns, so do the rows whose last column has it, whatever their tenant.
func (a Aggregate) HasID(id string) string {
	if columns := a.id.Columns; len(columns) > 0 {
		last := columns[len(columns)-1]
		return Or(a.hasElements(columns, id), cmp.Or(a.indexable(last, id), "concat("+Column(last)+") = "+Literal(id)))
	}
	return a.hasValue(a.id, id, "")
}

// Readings yields each type and id that a name of the form type/id can mean, the shortest type first. Both may contain a slash.
func Readings(name string) iter.Seq2[string, string] {
	return func(yield func(typ, id string) bool) {
		for i := range len(name) {
			if name[i] == '/' && !yield(name[:i], name[i+1:]) {
				return
			}
		}
	}
}

// hasValue returns the condition that a field has a value, or "true" if SQL cannot tell. cast follows the column.
func (a Aggregate) hasValue(f event.Field, value, cast string) string {
	switch {
	case !whole(f):
		return "true"
	case len(f.Columns) > 0:
		return a.hasElements(f.Columns, value)
	case f.Column == "":
		return strconv.FormatBool(f.Value == value)
	case f.Default != nil && *f.Default == value:
		return "(" + Column(f.Column) + "::text <> " + Literal(value) + ") IS NOT TRUE"
	case cast != "":
		return Column(f.Column) + cast + " = " + Literal(value)
	}
	return a.types.equals(f.Column, Literal(value))
}

// hasElements returns the condition that an id of several columns has a value. The first term decides, and the others let an index help.
func (a Aggregate) hasElements(columns []string, value string) string {
	terms := []string{composite(columns) + " = " + Literal(value)}
	for i, column := range columns {
		if term := a.indexable(column, pgarray.Element(value, i)); term != "" {
			terms = append(terms, term)
		}
	}
	return And(terms...)
}

var uuidText = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// indexable returns the condition that a column has a text, in a form that an index supports and that cannot fail, or "" if there is none.
func (a Aggregate) indexable(column, text string) string {
	n, err := strconv.ParseInt(text, 10, 64)
	switch oid := a.types.of(column); {
	case text == "": // it may stand for NULL
	case oid == pgtype.TextOID, oid == pgtype.VarcharOID, oid == pgtype.UUIDOID && uuidText.MatchString(text):
		return Column(column) + " = " + Literal(text)
	case isInteger(oid) && err == nil:
		return Column(column) + " = " + strconv.FormatInt(n, 10)
	}
	return ""
}
