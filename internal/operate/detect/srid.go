package detect

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// withoutSRID matches the hexadecimal EWKB, in either byte order, whose type lacks the flag for an SRID. Unlike ST_SRID, that needs no
// access to the schema of PostGIS.
const withoutSRID = `^(01.{6}|00)[048C]`

// lacksSRID reports whether a sample of a column has a geometry without an SRID. Rows that cannot be read show nothing.
func lacksSRID(ctx context.Context, conn *pgx.Conn, table, column string) (lacks bool) {
	sql := fmt.Sprintf(`SELECT bool_or(left(g::text, 10) ~ '%s') FROM (SELECT %s AS g FROM %s AS t WHERE %[2]s IS NOT NULL LIMIT %[4]d) AS s`,
		withoutSRID, outboxsql.Column(column), outboxsql.Quote(table), documentRows)
	_ = readRows(ctx, conn, sql, func(row decoder.Tuple) { lacks = outboxsql.IsTrue(row[0]) })
	return lacks
}

// sridQuestion asks for the value of a key assume_srid.
func sridQuestion(key, table, column string) config.Question {
	return config.Question{
		Key: key,
		Text: "What do the coordinates in " + column + " of " + table + " mean? There are geometries without an SRID. " +
			"If they are projected, set assume_srid to the number of their SRID, such as 25832.",
		Answers: []config.Answer{{Value: 4326, Meaning: "they are longitude and latitude, in this order"}},
	}
}
