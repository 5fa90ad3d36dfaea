package lookup

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Result columns, in the order of both statements.
const (
	colOrdinal  = iota // int4, from 1
	colSnapshot        // text, in the first row only
	colFound           // bool, null = the feature is missing
	colVersion         // text
	colSRID            // int4, as stored; null = the geometry is null
	colBig             // bool, larger than MaxBytes
	colValid           // bool, null = unknown
	colEWKB            // bytea in 4326, null = big, or cannot be transformed
	colBroken          // bool, big and with invalid coordinates
	colPlace           // bytea of six float8, only if big: see fillBig
	colValues          // text: see Row.Values
	columns
)

// catalog is what the statements need from the server's catalog.
type catalog struct {
	postgis string // quoted schema of the PostGIS extension
	source  string // the FROM item of the statements
}

// given returns the FROM item for a parameter that holds the geometries themselves, as PostgreSQL writes them. No table is
// read.
func given(postgis string) string {
	return fmt.Sprintf(`(SELECT ord, true AS found, NULL::text AS version, NULL::text AS vals, value::%s.geometry AS geom
          FROM unnest($1::text[]) WITH ORDINALITY AS k(value, ord) OFFSET 0) AS t`, postgis)
}

// features returns the FROM item for a parameter that holds ids. keys are the types of the id columns. Because of the LEFT
// JOIN, a missing feature still gets a row.
func (t *Table) features(postgis string, keys []string) string {
	version := "NULL::text"
	if t.Version != "" {
		version = pgquote.Ident(t.Version) + "::text"
	}
	var ids strings.Builder
	for i, column := range t.ID {
		fmt.Fprintf(&ids, "%s AS id%d, ", pgquote.Ident(column), i+1)
	}
	return fmt.Sprintf(`unnest($1::text[]) WITH ORDINALITY AS k(id, ord)
          LEFT JOIN (SELECT true AS found, %s%s AS version, %s AS vals, %s::%s.geometry AS geom FROM %s) AS t ON %s`,
		ids.String(), version, t.values(), pgquote.Ident(t.Geom), postgis, pgquote.Table(t.Table), match(keys))
}

// match returns the condition under which a feature t has the key k.id.
func match(keys []string) string {
	if len(keys) == 1 {
		return "t.id1 = k.id::" + keys[0]
	}
	all := fmt.Sprintf("pg_catalog.cardinality(k.id::text[]) = %d", len(keys))
	for i, key := range keys {
		all += fmt.Sprintf(" AND t.id%[1]d = (k.id::text[])[%[1]d]::%[2]s", i+1, key)
	}
	return all
}

// sql returns the statement for a batch. It is the same for geometries that are looked up and those that are given. Its
// functions do not fail on SRIDs without a definition, on kinds that GEOS does not support, or on coordinates that are not
// numbers. GEOS gets flat, which has the simple parts of collections and surfaces, as they are published. Validity is checked
// before the transformation, which can make a ring around a pole cross itself. Each OFFSET 0 keeps the planner from computing
// what is below it more than once. ST_CollectionExtract leaves out empty members, because ST_PointOnSurface of points or lines with one
// crashes the server (GEOS 3.11). Without checkValidity, valid is null.
//
// Read it from the inside out: "asked" turns curves into lines, "parted" splits collections and surfaces into simple parts, "flattened"
// chooses which form to transform, and "placed" checks validity and transforms to SRID 4326. The outermost SELECT returns the geometry,
// or only the bbox and a point of a big one.
func (t *Table) sql(c catalog, checkValidity bool) string {
	valid := "NULL::bool"
	if checkValidity {
		valid = c.postgis + ".ST_IsValid(flat)"
	}
	point := "ST_PointOnSurface"
	if t.Point == geometry.Centroid {
		point = "ST_Centroid"
	}
	return strings.NewReplacer(
		"{source}", c.source, "{gis}", c.postgis,
		"{assume}", strconv.Itoa(t.AssumeSRID), "{max}", strconv.Itoa(t.maxBytes()), "{point}", point, "{valid}", valid,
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
                OFFSET 0) AS measured) END, vals
  FROM (SELECT ord, found, version, vals, stored, big, flat, {valid} AS valid,
               CASE WHEN srid = 4326 THEN {gis}.ST_SetSRID(wanted, 4326)
                    WHEN (SELECT true FROM {gis}.spatial_ref_sys AS r WHERE r.srid = flattened.srid)
                    THEN {gis}.ST_Transform({gis}.ST_SetSRID(wanted, srid), 4326) END AS geom
  FROM (SELECT *, CASE WHEN big THEN flat ELSE linear END AS wanted
  FROM (SELECT *, CASE WHEN kind NOT IN ('GEOMETRYCOLLECTION', 'POLYHEDRALSURFACE', 'TIN', 'TRIANGLE') THEN linear
                       ELSE (SELECT {gis}.ST_Collect(CASE {gis}.GeometryType(part.geom) WHEN 'TRIANGLE'
                                                     THEN {gis}.ST_MakePolygon({gis}.ST_ExteriorRing(part.geom)) ELSE part.geom END)
                               FROM {gis}.ST_Dump(linear) AS part WHERE NOT {gis}.ST_IsEmpty(part.geom)) END AS flat
  FROM (SELECT ord::int4, t.found, t.version, t.vals, {gis}.ST_SRID(t.geom) AS stored,
               COALESCE(NULLIF({gis}.ST_SRID(t.geom), 0), {assume}) AS srid,
               {gis}.ST_MemSize(t.geom) > {max} AS big, {gis}.GeometryType(t.geom) AS kind,
               CASE WHEN {gis}.GeometryType(t.geom) IN
                         ('CIRCULARSTRING', 'COMPOUNDCURVE', 'CURVEPOLYGON', 'MULTICURVE', 'MULTISURFACE', 'GEOMETRYCOLLECTION')
                    THEN {gis}.ST_CurveToLine(t.geom) ELSE t.geom END AS linear
          FROM {source}
        OFFSET 0) AS asked
        OFFSET 0) AS parted
                 ) AS flattened
        OFFSET 0) AS placed`)
}

// plainSQL returns the statement for one row whose geometry made the server refuse the other statement. It reads only whether
// the feature exists, its version and its SRID.
func (t *Table) plainSQL(c catalog) string {
	return strings.NewReplacer("{source}", c.source, "{gis}", c.postgis).Replace(`
SELECT ord::int4, pg_catalog.pg_current_snapshot()::text,
       t.found, t.version, {gis}.ST_SRID(t.geom), false, NULL::bool, NULL::bytea, NULL::bool, NULL::bytea, t.vals
  FROM {source}`)
}
