package source

import (
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Routing returns the digest of a published table's settings. Release 0.4.0 digested the filter's values in their plain spelling, and
// later releases digest them as written. A checkpoint keeps the former digest, so that an upgrade does not copy the table again.
// So it returns o.routing, the checkpoint's digest, if that is the digest of the plain spelling. DescribeTablesOf must have set it.
func (o *Outbox) Routing(shape *changes.Shape) string {
	hasGeometry := shape.Geometry >= 0
	plain := *o.Changes
	plain.Only = map[string][]string{}
	for _, c := range shape.Only {
		for _, value := range c.Values {
			plain.Only[c.Name] = append(plain.Only[c.Name], plainSpelling(c.Base, value))
		}
	}
	if plain.Routing(hasGeometry) == o.routing {
		return o.routing
	}
	return o.Changes.Routing(hasGeometry)
}

// plainSpelling returns true for True, and 42 for +042, if both select the same rows in a column of this type.
func plainSpelling(columnType uint32, value string) string {
	switch columnType {
	case pgtype.BoolOID:
		lower := strings.ToLower(value)
		if lower == "true" || lower == "false" {
			return lower
		}
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.NumericOID:
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			return strconv.FormatInt(n, 10)
		}
	}
	return value
}
