package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Feature is a feature that changes, and the event about the change.
type Feature struct {
	ID            any    // the feature's id; a change that creates the feature has to set it
	Type          string // what happens, such as "created", "moved" or "removed"
	SchemaVersion int    // of the event; 0: 2

	// Tenant is needed if tenants share the features table, whose key is then the tenant and the id, in this order. The event's feature_id
	// becomes an array such as {acme,12}, and the tenant is also written to the outbox's column of the same name.
	Tenant any
}

// Features names the features table and its outbox. The zero value is public.features with public.feature_outbox, as `tidegate migrate
// up` creates them. Another outbox needs the same columns.
type Features struct {
	Table    string // schema.table, or a table of the transaction's search_path; empty: public.features
	Outbox   string // likewise; empty: public.feature_outbox
	ID       string // the id's column; empty: id
	Version  string // the version's column; empty: version
	Geometry string // the geometry's column; empty: geom
	Tenant   string // the tenant's column; empty: tenant if Feature.Tenant is set, otherwise none

	Resolution int  // of the H3 cell, 1 to 15, as outboxes[].h3_resolution; 0: 8
	Centroid   bool // the cell is that of the centroid, as with outboxes[].h3_point: centroid, and not of a point on the surface
}

// WriteFeature runs change, which creates, changes or deletes one feature of public.features in the transaction tx, and writes
// the event about it to public.feature_outbox: with the feature's new version, the H3 cell where it is now, and its place before
// the change. tx is the same as for [Write].
//
// The row of an existing feature is locked before change runs, so events of a feature have the order of its changes. While change runs,
// capture triggers write no events for the features table, so change must not touch other features, or the id. The role needs SELECT and UPDATE on
// the features table, and PostGIS in its search_path. Coordinates that PostGIS cannot transform to EPSG:4326 are an error. For lines and
// polygons in another system, it needs the function tidegate.previous_place to agree with capture triggers: run tidegate migrate up.
//
// A change of an existing feature has to raise its version, or WriteFeature returns an error: roll the transaction back then, because the
// change was made. The event of a deleted feature has the next version, because consumers ignore versions that they have seen. A program that is built
// with CGO_ENABLED=0 has no H3 library: the bridge then computes the cell when it publishes the event.
func WriteFeature(ctx context.Context, tx any, f *Feature, change func() error) error {
	return Features{}.Write(ctx, tx, f, change)
}

// Write runs change and writes the feature's event in tx, with the tables that f names. [WriteFeature] describes locks, versions and privileges.
func (f Features) Write(ctx context.Context, tx any, feature *Feature, change func() error) error {
	f = Features{
		Table: cmp.Or(f.Table, "public.features"), Outbox: cmp.Or(f.Outbox, "public.feature_outbox"),
		ID: cmp.Or(f.ID, "id"), Version: cmp.Or(f.Version, "version"), Geometry: cmp.Or(f.Geometry, "geom"),
		Tenant: f.Tenant, Resolution: cmp.Or(f.Resolution, 8), Centroid: f.Centroid,
	}
	if feature.Tenant != nil {
		f.Tenant = cmp.Or(f.Tenant, "tenant")
	} else if f.Tenant != "" {
		return fmt.Errorf("write event %q of feature %v: tenants share %s, so Feature.Tenant must be set", feature.Type, feature.ID, f.Table)
	}
	t, err := transactionOf(tx)
	if err == nil {
		if err = checkText(feature.Type); err != nil {
			err = fmt.Errorf("the event type %w", err)
		}
	}
	if err != nil {
		return fmt.Errorf("write event %q of a feature: %w", feature.Type, err)
	}
	before, after, err := f.around(ctx, t, feature, change)
	if err != nil {
		return err
	}
	if err := f.insert(ctx, t, feature, before, after); err != nil {
		return fmt.Errorf("write event %q of feature %v to %s: %w", feature.Type, feature.ID, f.Outbox, err)
	}
	return nil
}

// around runs change and returns the feature's state before and after it. While change runs, capture triggers write no events.
func (f Features) around(ctx context.Context, t transaction, feature *Feature, change func() error) (before, after state, err error) {
	query := f.query()
	before, err = f.read(ctx, t, query, feature, nil)
	if err != nil {
		return before, after, fmt.Errorf("read feature %v of %s: %w", feature.ID, f.Table, err)
	}
	done := false
	defer func() {
		if done {
			return
		}
		// The change failed or panicked, perhaps because ctx has ended. If the transaction was aborted, its rollback restores the setting.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = t.exec(ctx, "SELECT set_config('tidegate.announced', $1, true)", before.announced)
	}()
	if err := change(); err != nil {
		return before, after, err
	}
	after, err = f.read(ctx, t, query, feature, before.announced)
	if err != nil {
		return before, after, fmt.Errorf("read feature %v of %s: %w", feature.ID, f.Table, err)
	}
	done = true
	return before, after, nil
}

// state is a feature as it is at one moment.
type state struct {
	announced string   // the setting tidegate.announced, as it was
	version   *string  // nil: there is no such feature
	key       *string  // the tenant and the id as an array; nil without a tenant
	place     *string  // reference system, point and box as float8[]; nil if it has none
	lon, lat  *float64 // of the point; nil if it has none, or if only the bridge can compute it
}

// is returns the condition for the feature whose id is $1, and whose tenant, if it has one, is the given parameter.
func (f Features) is(tenant string) string {
	if f.Tenant == "" {
		return quote(f.ID) + " = $1"
	}
	return quote(f.ID) + " = $1 AND " + quote(f.Tenant) + " = " + tenant
}

// withTenant returns the arguments of a statement, and after them the tenant if the feature has one.
func (feature *Feature) withTenant(args ...any) []any {
	if feature.Tenant != nil {
		return append(args, feature.Tenant)
	}
	return args
}

func (f Features) read(ctx context.Context, t transaction, query string, feature *Feature, announced any) (s state, err error) {
	var refine *bool
	err = t.row(ctx, query, feature.withTenant(feature.ID, announced)...).Scan(&s.announced, new(string), &s.version, &s.key, &s.place, &s.lon, &s.lat, &refine)
	if err != nil || refine == nil || !*refine {
		return s, err
	}
	// Only the bridge can compute the point of a place with more than nine elements. Otherwise seven are enough, which every release can read.
	x := 2
	if f.Centroid {
		x = 8
	}
	query = fmt.Sprintf(`SELECT (CASE WHEN point IS NULL THEN place ELSE place[1] || point || place[4:7] END)::text, point[1], point[2]
  FROM (SELECT place, CASE WHEN place[1] = 4326 AND cardinality(place) = 9 THEN place[%d:%d] END AS point
          FROM (SELECT tidegate.previous_place(%s::geometry) AS place FROM %s WHERE %s OFFSET 0) AS feature) AS placed`,
		x, x+1, quote(f.Geometry), quote(f.Table), f.is("$2"))
	err = t.row(ctx, query, feature.withTenant(feature.ID)...).Scan(&s.place, &s.lon, &s.lat)
	return s, err
}

// query returns the statement that reads the state of the feature $1, and sets tidegate.announced to $2, or if that is NULL, adds the table
// to it. ST_CollectionExtract leaves out what makes ST_PointOnSurface fail, and with GEOS 3.11 crash the server: empty members of a
// collection, curves. The place of such a shape is the middle of its box, and its cell is left to the bridge, as is that of a shape across
// the antimeridian. The position in degrees is only needed after the change, so a shape that cannot be transformed can be corrected.
//
// The last column says whether tidegate.previous_place has to choose the point instead, because the bridge would choose another one than this
// statement. It is false if the database lacks that function.
func (f Features) query() string {
	point := "ST_PointOnSurface"
	if f.Centroid {
		point = "ST_Centroid"
	}
	key := "NULL::text"
	if f.Tenant != "" {
		key = "ARRAY[" + quote(f.Tenant) + "::text, " + quote(f.ID) + "::text]::text"
	}
	return strings.NewReplacer("{table}", quote(f.Table), "{name}", pgquote.Literal(quote(f.Table)), "{is}", f.is("$3"), "{key}", key,
		"{version}", quote(f.Version), "{geom}", quote(f.Geometry), "{point}", point).Replace(`
SELECT announced, set_config('tidegate.announced', coalesce($2::text, concat_ws(',', nullif(announced, ''),
           (SELECT nspname || '.' || relname FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
             WHERE c.oid = {name}::regclass))), true),
       version, key, place::text, ST_X(degrees), ST_Y(degrees),
       CASE WHEN NOT plain THEN EXISTS (SELECT FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
            WHERE nspname = 'tidegate' AND proname = 'previous_place' AND has_schema_privilege(n.oid, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE')) END
  FROM (SELECT coalesce(current_setting('tidegate.announced', true), '') AS announced OFFSET 0) AS setting
  LEFT JOIN (
       SELECT version, key, CASE WHEN width + height < 'Infinity' THEN
                       ARRAY[ST_SRID(geom), coalesce(ST_X(point), ST_XMin(geom) + width / 2), coalesce(ST_Y(point), ST_YMin(geom) + height / 2),
                             ST_XMin(geom), ST_YMin(geom), ST_XMax(geom), ST_YMax(geom)] END AS place,
              CASE WHEN $2::text IS NOT NULL AND width + height < 'Infinity' AND (width <= 180 OR ST_SRID(geom) <> 4326)
                    AND EXISTS (SELECT FROM spatial_ref_sys AS known WHERE known.srid = ST_SRID(geom)) THEN ST_Transform(ST_Force2D(point), 4326) END AS degrees,
              ST_GeometryType(geom) = 'ST_Point' OR ST_SRID(geom) = 4326 AND ST_GeometryType(geom) ~ '^ST_(Multi)?(Point|LineString|Polygon)$'
                  AND width <= 180 AND ST_XMin(geom) >= -180 AND ST_XMax(geom) <= 180 AS plain
         FROM (SELECT *, ST_XMax(geom) - ST_XMin(geom) AS width, ST_YMax(geom) - ST_YMin(geom) AS height,
                      {point}(ST_CollectionExtract(geom, ST_Dimension(geom) + 1)) AS point
                 FROM (SELECT coalesce({version}::text, '') AS version, {key} AS key, {geom}::geometry AS geom FROM {table} WHERE {is} FOR NO KEY UPDATE) AS feature
               OFFSET 0) AS measured
       OFFSET 0) AS found ON true`)
}

func (f Features) insert(ctx context.Context, t transaction, feature *Feature, before, after state) error {
	var version, key, previous any
	switch {
	case after.version != nil && before.version != nil && !raised(*before.version, *after.version):
		return fmt.Errorf("the change left the feature's version at %s (it was %s), so consumers would ignore the event: add SET %s = %[3]s + 1 to the change",
			*after.version, *before.version, quote(f.Version))
	case after.version != nil:
		version = *after.version
		if after.lon != nil && after.lat != nil {
			key = orNull(cell(*after.lon, *after.lat, f.Resolution))
		}
	case before.version != nil:
		version = next(*before.version)
	default:
		return errors.New("there is no such feature, neither before nor after the change: a change that creates one must set ID")
	}
	if before.place != nil && (after.place == nil || *after.place != *before.place) {
		previous = *before.place
	}
	id, columns, values := feature.ID, "", ""
	if f.Tenant != "" {
		id, columns, values = *cmp.Or(after.key, before.key), ", "+quote(f.Tenant), ", $7"
	}
	return t.exec(ctx, "INSERT INTO "+quote(f.Outbox)+` (feature_id, feature_version, event_type, routing_key, schema_version, previous_place`+columns+`)
		VALUES ($1, $2, convert_from($3, 'UTF8'), $4, $5, $6`+values+")",
		feature.withTenant(id, version, []byte(feature.Type), key, cmp.Or(feature.SchemaVersion, 2), previous)...)
}

// raised reports whether a version has grown. Versions that are no numbers, such as timestamps, only have to differ.
func raised(before, after string) bool {
	b, err1 := strconv.ParseInt(before, 10, 64)
	a, err2 := strconv.ParseInt(after, 10, 64)
	if err1 != nil || err2 != nil {
		return after != before
	}
	return a > b
}

// next returns the version after a number. Other versions, such as timestamps, have no next one.
func next(version string) string {
	n, err := strconv.ParseInt(version, 10, 64)
	if err != nil {
		return version
	}
	return strconv.FormatInt(n+1, 10)
}
