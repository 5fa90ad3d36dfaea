package lookup

import (
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Result columns, in the order of both statements.
const (
	colOrdinal   = iota // int4, from 1
	colSnapshot         // text, in the first row only
	colFound            // bool, null = the feature is missing
	colVersion          // text
	colSRID             // int4, as stored; null = the geometry is null
	colBig              // bool, larger than MaxBytes
	colValid            // bool, null = unknown
	colEWKB             // bytea in 4326, null = big, or cannot be transformed
	colBroken           // bool, big and with invalid coordinates
	colPlace            // bytea of six float8, only if big: see fillBig
	colValues           // text: see Row.Values
	colGeography        // bool, the column is a geography
	columns
)

// sql returns the statement for a batch. It is the same for geometries that are looked up and those that are given. Its
// functions do not fail on SRIDs without a definition, on kinds that GEOS does not support, or on coordinates that are not
// numbers. GEOS gets flat, which has the simple parts of collections and surfaces, as they are published. Validity is checked
// before the transformation, which can make a ring around a pole cross itself. Each OFFSET 0 keeps the planner from computing
// what is below it more than once. ST_CollectionExtract leaves out empty members, because ST_PointOnSurface of points or lines with one
// crashes the server (GEOS 3.11). ST_CollectionHomogenize undoes nesting, because ST_Dump overruns its memory beyond 32 levels.
// Without checkValidity, valid is null.
//
// Read it from the inside out: "admitted" stops at the limit, "loaded" unpacks each geometry once, "asked" turns curves into lines, "parted"
// counts the bytes and splits collections and surfaces into simple parts, "flattened" chooses which form to transform, and "placed" checks
// validity and transforms to SRID 4326. The outermost SELECT returns the geometry, or only the bbox and a point of a big one.
//
// It answers the first row, and further ones until their bytes reach $2. PostgreSQL takes one row at a time through all levels, and a setting
// of the transaction carries the sum back to "admitted". A window function would unpack every geometry, also those beyond the limit.
func (t *Table) sql(postgis, source string, checkValidity bool) string {
	valid := "NULL::bool"
	if checkValidity {
		valid = postgis + ".ST_IsValid(flat)"
	}
	point := "ST_PointOnSurface"
	if t.Point == geometry.Centroid {
		point = "ST_Centroid"
	}
	return strings.NewReplacer(
		"{source}", source, "{gis}", postgis, "{spent}", spentBytes, "{maxLines}", strconv.FormatInt(t.maxLines(), 10),
		"{assume}", strconv.Itoa(t.AssumeSRID), "{max}", strconv.Itoa(t.maxBytes()), "{point}", point, "{valid}", valid,
		"{known}", pgcatalog.WithKnownHeights(postgis+".", "wanted"), "{geography}", t.isGeography(),
	).Replace(`
SELECT ord, CASE WHEN ord = 1 THEN pg_catalog.pg_current_snapshot()::text END,
       found, version, stored, big, valid, CASE WHEN NOT big THEN {gis}.ST_AsEWKB(geom) END,
       CASE WHEN big AND NOT valid THEN {gis}.ST_IsValidReason(flat) LIKE 'Invalid Coordinate%' END,
       CASE WHEN big THEN
       (SELECT float8send({gis}.ST_XMin(seen)) || float8send({gis}.ST_YMin(seen)) || float8send({gis}.ST_XMax(seen))
            || float8send({gis}.ST_YMax(seen)) || float8send({gis}.ST_X(point)) || float8send({gis}.ST_Y(point))
          FROM (SELECT seen, {gis}.{point}({gis}.ST_CollectionExtract(seen, {gis}.ST_Dimension(seen) + 1)) AS point
          FROM (SELECT CASE WHEN {gis}.ST_XMax(geom) - {gis}.ST_XMin(geom) > 180 THEN {gis}.ST_ShiftLongitude(geom) ELSE geom END AS seen
                OFFSET 0) AS turned
                OFFSET 0) AS measured) END, vals,
       CASE WHEN kind <> 'POINT' THEN {geography} END
  FROM (SELECT ord, found, version, vals, stored, kind, big, flat, {valid} AS valid,
               CASE WHEN srid = 4326 THEN {gis}.ST_SetSRID(wanted, 4326)
                    WHEN (SELECT true FROM {gis}.spatial_ref_sys AS r WHERE r.srid = flattened.srid)
                    THEN {gis}.ST_Transform({gis}.ST_SetSRID({known}, srid), 4326) END AS geom
  FROM (SELECT *, CASE WHEN big THEN flat ELSE linear END AS wanted
  FROM (SELECT *, size > {max} OR {gis}.ST_MemSize(linear) > {maxLines} AS big,
               CASE WHEN kind NOT IN ('GEOMETRYCOLLECTION', 'POLYHEDRALSURFACE', 'TIN', 'TRIANGLE') THEN linear
                    ELSE (SELECT {gis}.ST_Collect(CASE WHEN {gis}.GeometryType(part.geom) IN ('TRIANGLE', 'TRIANGLEM')
                                                  THEN {gis}.ST_MakePolygon({gis}.ST_ExteriorRing(part.geom)) ELSE part.geom END)
                            FROM {gis}.ST_Dump(CASE kind WHEN 'GEOMETRYCOLLECTION' THEN {gis}.ST_CollectionHomogenize(linear) ELSE linear END) AS part
                           WHERE NOT {gis}.ST_IsEmpty(part.geom)) END AS flat
  FROM (SELECT ord, found, version, vals, stored, kind, COALESCE(NULLIF(stored, 0), {assume}) AS srid, {gis}.ST_MemSize(geom) AS size,
               CASE WHEN kind IN ('CIRCULARSTRING', 'COMPOUNDCURVE', 'CURVEPOLYGON', 'MULTICURVE', 'MULTISURFACE', 'GEOMETRYCOLLECTION')
                    THEN {gis}.ST_CurveToLine(geom) ELSE geom END AS linear
  FROM (SELECT ord, found, version, vals, {gis}.ST_SRID(geom) AS stored, pg_catalog.rtrim({gis}.GeometryType(geom), 'M') AS kind,
               {gis}.ST_SetSRID(geom, 0) AS geom
  FROM (SELECT ord::int4, found, version, vals, geom::{gis}.geometry AS geom FROM {source}
         WHERE ord = 1 OR {spent} < $2::int8
        OFFSET 0) AS admitted
        OFFSET 0) AS loaded
        OFFSET 0) AS asked
         WHERE pg_catalog.set_config('tidegate.looked_up',
               ({spent} + COALESCE({gis}.ST_MemSize(linear), 0) + COALESCE(pg_catalog.octet_length(vals), 0))::text, true) IS NOT NULL
        OFFSET 0) AS parted
                 ) AS flattened
        OFFSET 0) AS placed`)
}

// isGeography returns the condition that the table's column is a geography, which its values do not show. It locks nothing, and is false if
// the table is gone. PostgreSQL evaluates it once in a statement.
func (t *Table) isGeography() string {
	schema, name, _ := strings.Cut(t.Table, ".")
	return `EXISTS (SELECT FROM pg_catalog.pg_attribute AS a WHERE a.attname = ` + pgquote.Literal(t.Geom) + `
         AND a.attrelid = (SELECT c.oid FROM pg_catalog.pg_class AS c WHERE c.relname = ` + pgquote.Literal(name) + `
             AND c.relnamespace = (SELECT n.oid FROM pg_catalog.pg_namespace AS n WHERE n.nspname = ` + pgquote.Literal(schema) + `))
         AND (SELECT p.proname FROM pg_catalog.pg_proc AS p
               WHERE p.oid = (SELECT y.typoutput::oid FROM pg_catalog.pg_type AS y WHERE y.oid = a.atttypid)) = 'geography_out')`
}

// spentBytes is the size of the rows that the statement has answered so far.
const spentBytes = "COALESCE(NULLIF(pg_catalog.current_setting('tidegate.looked_up', true), ''), '0')::int8"

// maxLines returns the size in bytes above which the lines of a curve are not transferred. No message could hold their GeoJSON.
func (t *Table) maxLines() int64 { return 4 * int64(max(t.maxBytes(), 1<<20)) }

// plainSQL returns the statement for one row whose geometry made the server refuse the other statement. It reads only whether
// the feature exists, its version and its SRID.
func (t *Table) plainSQL(c catalog) string {
	return strings.NewReplacer("{source}", c.oneByOne, "{gis}", c.postgis).Replace(`
SELECT ord::int4, pg_catalog.pg_current_snapshot()::text,
       t.found, t.version, {gis}.ST_SRID(t.geom::{gis}.geometry), false, NULL::bool, NULL::bytea, NULL::bool, NULL::bytea, t.vals, NULL::bool
  FROM {source}`)
}
