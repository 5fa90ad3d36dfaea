package maps_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// The ways to write a feature.
const (
	triggers = "triggers"
	library  = "library" // outbox.WriteFeature
	mixed    = "mixed"   // both
	fromWAL  = "wal"     // geometry: wal, with REPLICA IDENTITY FULL
	table    = "table"   // no outbox
)

// metres is the system in which shapes are drawn, and that of a layer without an SRID.
const metres = 25832

// layer is a table of features with random settings.
type layer struct {
	*world
	name, writer string
	srid         int
	centroid     bool
	onlyWAL      bool // its outbox has no previous_place
	exists       map[int]bool
	far          map[int]bool // the shape crosses the antimeridian, where PostGIS is no oracle
}

func (l *layer) String() string {
	return fmt.Sprintf("%s (%s, SRID %d, centroid %t)", l.name, l.writer, l.srid, l.centroid)
}

func (l *layer) create() {
	testkit.Exec(l, l.url, fmt.Sprintf("CREATE TABLE %s (id bigint PRIMARY KEY, geom geometry(Geometry, %d), version int NOT NULL DEFAULT 1)", l.name, l.srid))
	if l.writer != table {
		testkit.Exec(l, l.url, fmt.Sprintf("CREATE TABLE %s_outbox (LIKE feature_outbox INCLUDING ALL)", l.name))
	}
	if l.writer == table || l.writer == fromWAL {
		testkit.Exec(l, l.url, "ALTER TABLE "+l.name+" REPLICA IDENTITY FULL")
	}
	if l.onlyWAL = l.writer == fromWAL && l.random.IntN(3) > 0; l.onlyWAL {
		testkit.Exec(l, l.url, "ALTER TABLE "+l.name+"_outbox DROP previous_place")
	}
	if l.writer != table && l.writer != library {
		l.tidegate("", "migrate", "capture", l.name, "--outbox", l.name+"_outbox", "--url", l.url)
	}
}

// config returns its item of outboxes or tables.
func (l *layer) config() string {
	common := fmt.Sprintf("h3_point: %s, tiles: {zooms: [%d], max: 1000}", map[bool]string{false: "surface", true: "centroid"}[l.centroid], zoom)
	if l.writer == table {
		return fmt.Sprintf("{table: public.%s, columns: [], geometry: geom, assume_srid: %d, %s}", l.name, metres, common)
	}
	if l.writer == fromWAL {
		common += ", geometry: wal"
	}
	return fmt.Sprintf("{table: public.%s_outbox, kind: feature, feature: {table: public.%[1]s, assume_srid: %d}, %s}", l.name, metres, common)
}

// shape returns SQL for a random geometry of up to 4 km near Cologne.
func (l *layer) shape(id int) string {
	r := l.random
	if l.far[id] = l.srid == 4326 && r.IntN(12) == 0; l.far[id] {
		west, lat := 179.98+r.Float64()/100, r.Float64()
		return fmt.Sprintf("'SRID=4326;LINESTRING(%f %f, %f %[2]f, -179.99 %[2]f, -179.9 %[2]f)'", west, lat, west+0.005)
	}
	x, y, size := 346000+r.Float64()*20000, 5635000+r.Float64()*20000, 20*math.Pow(100, r.Float64())
	point := func() string { return fmt.Sprintf("%f %f", x+r.Float64()*size, y+r.Float64()*size) }
	text := []func() string{
		func() string { return "POINT(" + point() + ")" },
		func() string { return "LINESTRING(" + point() + "," + point() + ")" },
		func() string { return "LINESTRING(" + point() + "," + point() + "," + point() + "," + point() + ")" },
		func() string { return "MULTIPOINT(" + point() + "," + point() + ")" },
		func() string { return "POLYGON(" + ring(r, x, y, size) + ")" },
		func() string {
			return "MULTIPOLYGON((" + ring(r, x, y, size/4) + "),(" + ring(r, x+size, y, size/4) + "))"
		},
		func() string {
			return "GEOMETRYCOLLECTION(POINT(" + point() + "),LINESTRING(" + point() + "," + point() + "))"
		},
		func() string {
			return fmt.Sprintf("CIRCULARSTRING(%f %f,%f %f,%f %[2]f)", x, y, x+size/2, y+size/4, x+size)
		},
	}[r.IntN(8)]()
	if l.srid == 0 {
		return "'" + text + "'"
	}
	return fmt.Sprintf("ST_Transform('SRID=%d;%s'::geometry, %d)", metres, text, l.srid)
}

func ring(r *rand.Rand, x, y, size float64) string {
	var points []string
	for i := range 7 {
		sin, cos := math.Sincos(float64(i) * 2 * math.Pi / 7)
		radius := size * (0.3 + 0.7*r.Float64())
		points = append(points, fmt.Sprintf("%f %f", x+radius*cos, y+radius*sin))
	}
	return "(" + strings.Join(points, ",") + "," + points[0] + ")"
}

// edit creates, moves and deletes features, and sometimes reloads the layer.
func (l *layer) edit() (truncated bool) {
	if l.writer != library && l.random.IntN(4) == 0 {
		// The WAL has no rows of a TRUNCATE, so the manual asks for DELETE then.
		testkit.Exec(l, l.url, map[bool]string{false: "TRUNCATE ", true: "DELETE FROM "}[l.onlyWAL]+l.name)
		clear(l.exists)
		truncated = true
	}
	for range 2 * features {
		id := l.random.IntN(features)
		switch {
		case !l.exists[id]:
			l.write(id, "created", fmt.Sprintf("INSERT INTO %s (id, geom) VALUES (%d, %s)", l.name, id, l.shape(id)))
			l.exists[id] = true
		case l.random.IntN(3) == 0:
			l.write(id, "removed", fmt.Sprintf("DELETE FROM %s WHERE id = %d", l.name, id))
			delete(l.exists, id)
		default:
			l.write(id, "changed", fmt.Sprintf("UPDATE %s SET geom = %s, version = version + 1 WHERE id = %d", l.name, l.shape(id), id))
		}
	}
	return truncated
}

func (l *layer) write(id int, action, statement string) {
	ctx := l.Context()
	err := pgx.BeginFunc(ctx, l.conn, func(tx pgx.Tx) error {
		change := func() error { _, err := tx.Exec(ctx, statement); return err }
		if l.writer == library || l.writer == mixed && l.random.IntN(2) == 0 {
			return outbox.Features{Table: l.name, Outbox: l.name + "_outbox", Centroid: l.centroid}.Write(ctx, tx, &outbox.Feature{ID: id, Type: action}, change)
		}
		return change()
	})
	if err != nil {
		l.Fatalf("%s: %v", statement, err)
	}
}

// degrees returns a query for the features as they are published.
func (l *layer) degrees() string {
	return fmt.Sprintf("(SELECT id, ST_Transform(ST_SetSRID(ST_CurveToLine(geom), coalesce(nullif(ST_SRID(geom), 0), %d)), 4326) AS g FROM %s) AS f", metres, l.name)
}
