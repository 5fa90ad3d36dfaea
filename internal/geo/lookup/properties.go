package lookup

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

// values returns the expression for Row.Values. What cannot fit into a message is not transferred.
func (t *Table) values() string {
	if len(t.Properties) == 0 {
		return "NULL::text"
	}
	var types, names []string
	for _, name := range t.Properties {
		types = append(types, "pg_catalog.pg_typeof("+layerColumn(name)+")::oid::text || ' '")
		names = append(names, layerColumn(name))
	}
	return fmt.Sprintf("pg_catalog.left(%s || ROW(%s)::text, %d)", strings.Join(types, " || "), strings.Join(names, ", "), t.maxBytes())
}

// writeProperties sets the Properties of rows from their Values. They stay nil if there are no values, or if they reach the table's limit:
// the statement may have cut such values off. All rows must be of one Table.
func (s *session) writeProperties(ctx context.Context, rows []*Row) (err error) {
	var record pgjson.Type
	var known []byte // the OIDs that record is for
	for _, r := range rows {
		r.Properties = nil
		if r.Values == nil || len(r.Values) >= r.Table.maxBytes() {
			continue
		}
		oids, _, _ := bytes.Cut(r.Values, []byte("("))
		if !bytes.Equal(oids, known) {
			if record, err = s.recordType(ctx, r.Table, string(oids)); err != nil {
				return err
			}
			known = oids
		}
		if text := record.Append(nil, r.Values[len(oids):]); len(text) < r.Table.maxBytes() {
			r.Properties = text
		}
	}
	return nil
}

// recordType returns the type of a table's properties together. It is not kept, because types can be altered. The usual ones need
// no query.
func (s *session) recordType(ctx context.Context, t *Table, oids string) (pgjson.Type, error) {
	record := pgjson.Type{Kind: pgjson.Composite}
	for i, text := range strings.Fields(oids) {
		oid, _ := strconv.ParseUint(text, 10, 32)
		field, err := pgjson.ReadType(uint32(oid), func(sql, arg string) (string, error) { return s.queryText(ctx, sql, arg) })
		if err != nil {
			return record, err
		}
		record.Fields = append(record.Fields, pgjson.Field{Name: t.Properties[i], Type: field})
	}
	return record, nil
}

// PropertiesStatus says how Properties relate to the event's version, or why there are none.
func (r *Row) PropertiesStatus() geometry.Status {
	switch {
	case r.Values == nil && r.Feature.Status == geometry.StatusUnsupported:
		return geometry.StatusUnsupported
	case r.Values == nil:
		return geometry.StatusMissing
	case r.Properties == nil:
		return geometry.StatusOmittedTooLarge
	}
	f := geometry.Feature{Status: geometry.StatusOK, Version: r.Feature.Version}
	if f.Version != nil {
		compare(&f, r.Version)
	}
	return f.Status
}
