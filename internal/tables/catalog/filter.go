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
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Filter sets Only of a shape of r to tables[].only. If that does not fit the table, the error is a *slot.RefusedError.
// It appends, so it is called once for a shape. It may also set s.Unfit.
func (r *Relation) Filter(ctx context.Context, q outboxsql.Querier, s *changes.Shape, only map[string][]string) error {
	if len(only) == 0 {
		return nil
	}
	bases, err := outboxsql.Columns(ctx, q, r.Name)
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(only)) {
		a := r.Column(name)
		at := slices.IndexFunc(bases, func(c event.Column) bool { return c.Name == name })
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
		t, err := readFilterType(ctx, q, c)
		if err != nil {
			return err
		}
		c.Lacking = t.lacking
		s.Only = append(s.Only, c)
	}

	if s.NeedsOldRow() && slices.ContainsFunc(r.Parts, Part.isEmptyLeaf) {
		s.Unfit = true
	}
	return nil
}

// filterType is what the catalog says about the type of a filter's column, unless that is built in.
type filterType struct {
	// known holds the filter's values that are literals of an enum or of a type of text. lacking holds those that an enum lacks.
	known, lacking []string
}

func readFilterType(ctx context.Context, q outboxsql.Querier, c changes.Condition) (t filterType, err error) {
	const firstUserOID = 16384
	if c.Base < firstUserOID {
		return t, nil
	}
	const query = `SELECT ARRAY(SELECT v FROM unnest($2::text[]) v WHERE typcategory = 'S' OR v = ANY (labels)),
		ARRAY(SELECT v FROM unnest($2::text[]) v WHERE typtype = 'e' AND v <> ALL (labels))
		FROM pg_type, (SELECT ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = $1) AS labels) AS e WHERE oid = $1`
	values := slices.DeleteFunc(slices.Clone(c.Values), func(v string) bool { return v == event.Null })
	err = q.QueryRow(ctx, query, c.Base, values).Scan(&t.known, &t.lacking)
	return t, err
}

// selectedByIndex is Selected, with the terms that an index on an enum or on citext supports. It holds only for q's transaction, because
// a literal is an error once its enum lacks it.
func selectedByIndex(ctx context.Context, q outboxsql.Querier, s *changes.Shape) (string, error) {
	terms := []string{Selected(s)}
	for _, c := range s.Only {
		t, err := readFilterType(ctx, q, c)
		if err != nil {
			return "", err
		}
		column := outboxsql.Column(c.Name)
		if len(t.known)+len(t.lacking) == 0 {
			continue
		}
		var either []string
		if slices.Contains(c.Values, event.Null) {
			either = append(either, column+" IS NULL")
		}
		if len(t.known) > 0 {
			either = append(either, pgcompare.Base(column)+" IN ("+outboxsql.List(t.known, outboxsql.Literal)+")")
		}
		terms = append(terms, outboxsql.Or(either...))
	}
	return outboxsql.And(terms...), nil
}

// Selected returns the SQL condition for the rows t that Shape.Only selects. It agrees with changes.Reader, which compares the text that the
// slot sends. So case matters in any collation, and a value that an enum lacks selects nothing.
func Selected(s *changes.Shape) string {
	var terms []string
	for _, c := range s.Only {
		column := outboxsql.Column(c.Name)
		term := "false"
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
	return exactly("num_nulls(" + column + ") = 0 AND concat(" + column + ")")
}
