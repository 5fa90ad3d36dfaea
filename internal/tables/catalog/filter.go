package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Filter sets Only of a shape of r to tables[].only. If that does not fit the table, the error is a *slot.RefusedError.
func (r *Relation) Filter(ctx context.Context, q outboxsql.Querier, s *changes.Shape, only map[string][]string) error {
	if len(only) == 0 {
		return nil
	}
	bases, err := outboxsql.Columns(ctx, q, r.Name)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(only)) {
		a, at := r.Column(name), slices.IndexFunc(bases, func(c event.Column) bool { return c.Name == name })
		switch {
		case a.Name == "" || at < 0:
			return r.refuse("it has no column "+name, "correct tables[].only; it has "+strings.Join(r.Names(func(Attribute) bool { return true }), ", "))
		case a.Unsent:
			return r.refuse("column "+name+" is generated, and the slot does not send it",
				"name the columns that it is computed from in tables[].only; PostgreSQL 18 sends STORED columns")
		}
		types, err := pgjson.ReadTypes(ctx, q, []uint32{a.Type})
		if err != nil {
			return err
		}
		c, err := changes.NewCondition(r.Name, changes.Column{Name: name, TypeOID: a.Type, Type: types[0]}, bases[at].TypeOID, only[name])
		if wrong, ok := errors.AsType[*event.SchemaError](err); ok {
			return r.refuse("column "+name+" "+wrong.Reason, "correct tables[].only")
		}
		s.Only = append(s.Only, c)
	}
	s.Unfit = s.Unfit || s.NeedsOldRow() && slices.ContainsFunc(r.Parts, func(p Part) bool { return p.Empty && p.Kind == "r" })
	return nil
}

// Selected returns the SQL condition for the rows t that Shape.Only selects. It agrees with changes.Reader, which compares the text that the
// slot sends. So case matters in any collation, and a value that an enum lacks selects nothing.
func Selected(s *changes.Shape) string {
	var terms []string
	for _, c := range s.Only {
		column, term := outboxsql.Column(c.Name), "false"
		values := slices.DeleteFunc(slices.Clone(c.Values), func(v string) bool { return v == event.Null })
		if len(values) > 0 {
			term = isOneOf(column, c.Base, outboxsql.List(values, outboxsql.Literal))
		}
		switch {
		case len(values) == len(c.Values):
		case c.Type.Kind == pgjson.Composite: // IS NULL would look at its fields
			term += " OR num_nulls(" + column + ") = 1"
		default:
			term += " OR " + column + " IS NULL"
		}
		terms = append(terms, "("+term+")")
	}
	return outboxsql.And(terms...)
}

// isOneOf compares a column with a list of literals, if possible in a way that an index supports. CASE keeps the planner from expecting
// hardly any row, and from then sorting the whole table for each chunk.
func isOneOf(column string, base uint32, list string) string {
	exactly := func(text string) string { return "CASE WHEN " + text + ` COLLATE "C" IN (` + list + ") THEN true END" }
	switch base {
	case pgtype.BoolOID, pgtype.NumericOID, pgtype.UUIDOID:
		return column + " IN (" + list + ")"
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID:
		return column + " = ANY (ARRAY[" + list + "]::int8[])"
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID:
		return column + " IN (" + list + ") AND " + exactly(column)
	}
	return "num_nulls(" + column + ") = 0 AND " + exactly("concat("+column+")")
}
