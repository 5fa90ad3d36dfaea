// Package pgcompare has SQL that compares a column of any type with a value. A plain column = 'value' fails for a composite type and for a
// domain over an enum, and finds no operator outside the search path. Arguments are SQL expressions.
//
// Base and Typed name no type, so they need no privilege on its schema. The planner removes their CASE, and can then use an index.
package pgcompare

// Base returns a value as one of its base type, below all domains. PostgreSQL has no operators for a domain over an enum.
func Base(value string) string { return "CASE WHEN true THEN " + value + " END" }

// Typed returns a literal or a parameter as a value of a column's base type. The constraints of a domain do not apply to it, because
// older rows need not meet them.
func Typed(value, column string) string {
	return "CASE WHEN false THEN " + column + " ELSE " + value + " END"
}

// HiddenSchema returns an expression for the OID of the schema with the operators by which a type, given by its OID, is sorted. It is NULL if
// the session finds them by their names alone. Otherwise a comparison fails, or silently takes a type such as citext for text.
func HiddenSchema(typeOID string) string {
	return `(WITH RECURSIVE base(id) AS (SELECT ` + typeOID + ` UNION SELECT y.typbasetype FROM base JOIN pg_catalog.pg_type y ON y.oid = base.id)
		SELECT s.oid FROM pg_catalog.pg_opclass o JOIN pg_catalog.pg_am m ON m.oid = o.opcmethod JOIN pg_catalog.pg_namespace s ON s.oid = o.opcnamespace
		WHERE o.opcintype IN (TABLE base) AND o.opcdefault AND m.amname = 'btree' AND s.nspname <> ALL (pg_catalog.current_schemas(true)) LIMIT 1)`
}
