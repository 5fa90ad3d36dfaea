package catalog

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const enumsSQL = `
WITH RECURSIVE place(name, path, type) AS (
	SELECT attname::text, '{}'::text[] COLLATE "C", atttypid FROM pg_attribute WHERE attrelid = $1 AND attname = ANY ($2)
	UNION ALL
	SELECT name, path || step, part FROM place JOIN pg_type t ON t.oid = type, LATERAL (
		SELECT '{}'::text[], coalesce(nullif(typbasetype, 0), typelem)
		UNION ALL SELECT ARRAY[attname::text], atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) x(step, part))
SELECT name, path, array_agg(enumlabel::text) FROM place JOIN pg_enum ON enumtypid = type GROUP BY name, path`

// ReadEnums returns the places of a shape that hold enums, also within domains, arrays and composite types.
func ReadEnums(ctx context.Context, conn *pgx.Conn, shape *changes.Shape) ([]changes.Enum, error) {
	var (
		enums []changes.Enum
		e     changes.Enum
	)
	err := charset.ForEachRow(ctx, conn, enumsSQL, []any{shape.OID, columnNames(shape)}, []any{&e.Column, &e.Path, &e.Labels}, func() error {
		enums = append(enums, e)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read enums of %s: %w", shape.Name, err)
	}
	return enums, nil
}

// columnNames returns the columns that are published or filtered. One that is both appears twice.
func columnNames(shape *changes.Shape) []string {
	return append(namesOf(shape.Columns), namesOf(shape.Filtered())...)
}

func namesOf(columns []changes.Column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return names
}
