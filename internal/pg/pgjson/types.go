// Package pgjson turns PostgreSQL's text output of a value into the JSON that to_jsonb gives for it, without asking the server.
package pgjson

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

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
	pgtype.BPCharOID: Text, pgtype.DateOID: Text, pgtype.UUIDOID: Text,
}

// BuiltIn returns the Type of a common scalar type without the catalog, and Text for any other.
func BuiltIn(oid uint32) Type { return Type{Kind: builtIn[oid]} }

const typeSQL = `SELECT coalesce((SELECT json_build_object('base', t.typbasetype::int8, 'output', p.proname,
		'element', e.oid::int8, 'delimiter', nullif(e.typdelim::text, ','),
		'fields', (SELECT json_agg(json_build_object('name', attname, 'oid', atttypid::int8) ORDER BY attnum)
			FROM pg_catalog.pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped))::text
	FROM pg_catalog.pg_type t JOIN pg_catalog.pg_proc p ON p.oid = t.typoutput LEFT JOIN pg_catalog.pg_type e ON e.oid = t.typelem
	WHERE t.oid = $1::text::oid), '{}')`

// ReadTypes returns the Type of each OID, in their order. It reads only the catalog. A type that was dropped is Text.
func ReadTypes(ctx context.Context, q Querier, oids []uint32) (types []Type, err error) {
	ask := func(sql, arg string) (answer string, err error) {
		err = q.QueryRow(ctx, sql, arg).Scan(&answer)
		return answer, err
	}
	types = make([]Type, len(oids))
	for i, oid := range oids {
		if types[i], err = ReadType(oid, ask); err != nil {
			return nil, fmt.Errorf("read type with OID %d: %w", oid, err)
		}
	}
	return types, nil
}

// ReadType is ReadTypes for one type and any connection: ask runs a query that takes and returns one text.
func ReadType(oid uint32, ask func(sql, arg string) (string, error)) (Type, error) {
	if kind, ok := builtIn[oid]; ok {
		return Type{Kind: kind}, nil
	}

	var row struct {
		Base, Element     uint32
		Output, Delimiter string
		Fields            []struct {
			Name string
			OID  uint32
		}
	}
	answer, err := ask(typeSQL, strconv.FormatUint(uint64(oid), 10))
	if err == nil {
		err = json.Unmarshal([]byte(answer), &row)
	}

	switch {
	case err != nil:
		return Type{}, err
	case row.Base != 0: // a domain
		return ReadType(row.Base, ask)
	case row.Output == "hstore_out":
		return Type{Kind: Hstore}, nil
	case row.Output == "array_out":
		element, err := ReadType(row.Element, ask)
		return Type{Kind: Array, Element: &element, Delimiter: row.Delimiter}, err
	case row.Output != "record_out":
		return Type{}, nil
	}

	t := Type{Kind: Composite}
	for _, f := range row.Fields {
		field, err := ReadType(f.OID, ask)
		if err != nil {
			return Type{}, err
		}
		t.Fields = append(t.Fields, Field{f.Name, field})
	}
	return t, nil
}
