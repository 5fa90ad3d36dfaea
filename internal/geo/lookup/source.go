package lookup

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// The statements read from one of three FROM items: given, oneByOne or together. Each has the columns ord, found, version, vals and geom, and
// is in the order of ord. A missing feature has a row too, in which found is null.

// given is the FROM item for a parameter that holds the geometries themselves, as PostgreSQL writes them. No table is
// read.
const given = `(SELECT ord, true AS found, NULL::text AS version, NULL::text AS vals, geom
          FROM unnest($1::text[]) WITH ORDINALITY AS k(geom, ord) ORDER BY ord OFFSET 0) AS t`

// idsAlias names the ids in a statement, and so in its plan.
const idsAlias = "tidegate_ids"

// layer is a Table, and the types that its id columns had when the session read them.
type layer struct {
	*Table
	keyTypes []string
	// equals has the operator = of each of those types.
	equals []string
}

// oneByOne returns the FROM item that searches the table once for each id, until the room is spent. PostgreSQL passes the id down into a view,
// and computes no column of another feature. ids and room are the expressions for the two parameters.
func (l layer) oneByOne(ids, room string) string {
	return fmt.Sprintf(`(SELECT ord, found, version, vals, geom FROM %s
          LEFT JOIN LATERAL (SELECT %s FROM %s AS layer WHERE %s OFFSET 0) AS t ON true
          WHERE %s AND (ord = 1 OR %s < %s::int8) ORDER BY ord OFFSET 0) AS t`,
		l.keys(ids), l.columns(), pgquote.Table(l.Table.Table), l.match(), l.hasKeyTypes(), spentBytes, room)
}

// together returns the FROM item that reads the table once for all ids. The table is in an inner join, because PostgreSQL would compute the
// columns below an outer join for every feature. A FULL JOIN adds the missing features, because PostgreSQL never runs it as a nested loop.
// match is the condition of the join.
func (l layer) together(ids, match string) string {
	return fmt.Sprintf(`(SELECT ord, found, version, vals, geom FROM pg_catalog.generate_series(1, (SELECT pg_catalog.cardinality(%s::text[]))::int8) AS ord
          FULL JOIN (SELECT %s.ord, %s FROM %s JOIN %s AS layer ON %s OFFSET 0) AS t USING (ord)
          WHERE %s ORDER BY ord OFFSET 0) AS t`,
		ids, idsAlias, l.columns(), l.keys(ids), pgquote.Table(l.Table.Table), match, l.hasKeyTypes())
}

// castSQL returns a statement that only casts the ids. It reads no feature, and has no rows if the types of the id columns have changed.
func (l layer) castSQL() string {
	return "SELECT * FROM " + l.keys("$1") + " WHERE " + l.hasKeyTypes()
}

// keys returns a FROM item with ord, and with the parts of each id as key1, key2 and so on. The parts are null if an id has too many or too few.
// The subquery around the parameter hides the number of ids from the planner, so that one plan serves all batches. Without the ORDER BY, PostgreSQL
// would sort after the search, and so read all features before it answers the first.
func (l layer) keys(ids string) string {
	parts := make([]string, len(l.keyTypes))
	for i, kind := range l.keyTypes {
		text := "id"
		if len(parts) > 1 {
			text = fmt.Sprintf("CASE WHEN pg_catalog.cardinality(id::text[]) = %d THEN (id::text[])[%d] END", len(parts), i+1)
		}
		parts[i] = fmt.Sprintf("(%s)::%s AS key%d", text, kind, i+1)
	}
	return fmt.Sprintf("(SELECT ord, %s FROM unnest((SELECT %s::text[])) WITH ORDINALITY AS %[3]s(id, ord) ORDER BY ord OFFSET 0) AS %[3]s",
		strings.Join(parts, ", "), ids, idsAlias)
}

// match returns the condition under which a feature has the id of a row of keys.
func (l layer) match() string { return l.matchAs("%s") }

// matchWithoutIndex is match in a form that no index serves. The planner expects few ids, and would search a lossy index for each of them.
func (l layer) matchWithoutIndex() string { return l.matchAs("CASE WHEN (SELECT true) THEN %s END") }

// matchAs returns match with each column of the layer inside a format.
func (l layer) matchAs(format string) string {
	conditions := make([]string, len(l.ID))
	for i, name := range l.ID {
		column := pgcompare.Base(fmt.Sprintf(format, layerColumn(name)))
		conditions[i] = column + " " + l.equals[i] + " " + pgcompare.Base(idsAlias+".key"+strconv.Itoa(i+1))
	}
	return strings.Join(conditions, " AND ")
}

// columns returns the select list for a feature that was found.
func (l layer) columns() string {
	version := "NULL"
	if l.Version != "" {
		version = layerColumn(l.Version)
	}
	return fmt.Sprintf("true AS found, %s::text AS version, %s AS vals, %s AS geom", version, l.values(), layerColumn(l.Geom))
}

// hasKeyTypes returns the condition that the id columns still have their types. The server checks it before it casts an id. Without it, an id that
// needs a widened column would overflow, and its feature would look deleted.
func (l layer) hasKeyTypes() string {
	conditions := make([]string, len(l.keyTypes))
	for i, kind := range l.keyTypes {
		column := "(SELECT " + layerColumn(l.ID[i]) + " FROM " + pgquote.Table(l.Table.Table) + " AS layer WHERE false)"
		conditions[i] = "pg_catalog.pg_typeof(" + column + ") = " + pgquote.Literal(kind) + "::pg_catalog.regtype"
	}
	return strings.Join(conditions, " AND ")
}

func layerColumn(name string) string { return "layer." + pgquote.Ident(name) }
