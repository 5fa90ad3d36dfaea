// Package pgjson turns PostgreSQL's text output of a value into the JSON that to_jsonb gives for it, without asking the server.
package pgjson

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// Kind is a way to write a value. The names are stored with parked rows.
type Kind string

// The kinds. Any other is written as Text.
const (
	Text      Kind = ""
	Number    Kind = "number"
	Bool      Kind = "bool"
	Timestamp Kind = "timestamp"
	JSON      Kind = "json"
	Hstore    Kind = "hstore"
	Array     Kind = "array"
	Composite Kind = "composite"
)

// Type says how to write the values of a PostgreSQL type. It is plain data without OIDs: two types with the same JSON write the
// same. The zero Type writes strings.
type Type struct {
	Kind Kind `json:"kind,omitempty"`
	// Element is the type of an Array's elements, and Delimiter what stands between them, unless that is a comma.
	Element   *Type  `json:"element,omitempty"`
	Delimiter string `json:"delimiter,omitempty"`
	// Fields are those of a Composite.
	Fields []Field `json:"fields,omitempty"`
}

// Field is an attribute of a composite type.
type Field struct {
	Name string `json:"name"`
	Type Type   `json:"type,omitzero"`
}

// Querier is a connection, a pool or a transaction.
type Querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

var builtIn = map[uint32]Kind{
	pgtype.Int2OID: Number, pgtype.Int4OID: Number, pgtype.Int8OID: Number,
	pgtype.Float4OID: Number, pgtype.Float8OID: Number, pgtype.NumericOID: Number,
	pgtype.BoolOID: Bool, pgtype.TimestampOID: Timestamp, pgtype.TimestamptzOID: Timestamp,
	pgtype.JSONOID: JSON, pgtype.JSONBOID: JSON, pgtype.TextOID: Text, pgtype.VarcharOID: Text,
}

// BuiltIn returns the Type of a common scalar type without the catalog, and Text for any other.
func BuiltIn(oid uint32) Type { return Type{Kind: builtIn[oid]} }

const typeSQL = `SELECT t.typbasetype, coalesce(e.oid, 0), coalesce(nullif(e.typdelim::text, ','), ''), p.proname::text, a.names, a.types
	FROM pg_catalog.pg_type t JOIN pg_catalog.pg_proc p ON p.oid = t.typoutput LEFT JOIN pg_catalog.pg_type e ON e.oid = t.typelem,
	LATERAL (SELECT array_agg(attname::text ORDER BY attnum) AS names, array_agg(atttypid ORDER BY attnum) AS types
		FROM pg_catalog.pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped) a
	WHERE t.oid = $1::oid`

// ReadTypes returns the Type of each OID, in their order. It reads only the catalog.
func ReadTypes(ctx context.Context, q Querier, oids []uint32) ([]Type, error) {
	types := make([]Type, len(oids))
	for i, oid := range oids {
		var err error
		if types[i], err = readType(ctx, q, oid); err != nil {
			return nil, err
		}
	}
	return types, nil
}

func readType(ctx context.Context, q Querier, oid uint32) (Type, error) {
	if kind, ok := builtIn[oid]; ok {
		return Type{Kind: kind}, nil
	}
	var (
		base, element     uint32
		delimiter, output string
		names             []string
		fields            []uint32
	)
	if err := q.QueryRow(ctx, typeSQL, oid).Scan(&base, &element, &delimiter, &output, &names, &fields); err != nil {
		return Type{}, fmt.Errorf("reading the type with OID %d: %w", oid, err)
	}
	if base != 0 { // a domain
		return readType(ctx, q, base)
	}
	switch output {
	case "hstore_out":
		return Type{Kind: Hstore}, nil
	case "array_out":
		t, err := readType(ctx, q, element)
		return Type{Kind: Array, Element: &t, Delimiter: delimiter}, err
	case "record_out":
		types, err := ReadTypes(ctx, q, fields)
		t := Type{Kind: Composite}
		for i := range types {
			t.Fields = append(t.Fields, Field{names[i], types[i]})
		}
		return t, err
	}
	return Type{}, nil
}
