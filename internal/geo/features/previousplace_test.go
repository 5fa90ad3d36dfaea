package features_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// placeTables has features in metres, and three outboxes with the previous place of a feature. Geometry comes from the features' table,
// from the WAL, or is not published.
const placeTables = `
CREATE TABLE features (id int PRIMARY KEY, version int, geom geometry(Geometry, 25832));
CREATE TABLE lookup (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), feature_id int, feature_version int, event_type text,
	routing_key text, schema_version int, created_at timestamptz DEFAULT now(), previous_place float8[]);
CREATE TABLE wal (LIKE lookup INCLUDING ALL);
CREATE TABLE bare (LIKE lookup INCLUDING ALL);
CREATE FUNCTION shape(lon float8, lat float8, metres float8) RETURNS geometry LANGUAGE sql AS
	'SELECT CASE metres WHEN 0 THEN p ELSE ST_Buffer(p, metres) END FROM ST_Transform(ST_SetSRID(ST_MakePoint(lon, lat), 4326), 25832) AS p';
CREATE FUNCTION emit(feature int, of_version int, action text, key text, place float8[]) RETURNS void LANGUAGE sql AS '
	INSERT INTO lookup (feature_id, feature_version, event_type, previous_place) VALUES (feature, of_version, action, place);
	INSERT INTO wal (feature_id, feature_version, event_type, previous_place) VALUES (feature, of_version, action, place);
	INSERT INTO bare (feature_id, feature_version, event_type, previous_place, routing_key) VALUES (feature, of_version, action, place, key)';
CREATE FUNCTION place(feature int) RETURNS float8[] LANGUAGE sql AS '
	SELECT ARRAY[ST_SRID(geom), ST_X(p), ST_Y(p), ST_XMin(geom), ST_YMin(geom), ST_XMax(geom), ST_YMax(geom)]
	FROM features, ST_PointOnSurface(geom) AS p WHERE id = feature';
`

const placeOutboxes = `
- {table: public.lookup, kind: feature, subject: "outbox.lookup.{h3}", tiles: {zooms: [12]}, feature: {table: public.features}}
- {table: public.wal, kind: feature, subject: "outbox.wal.{h3}", tiles: {zooms: [12]}, geometry: wal, feature: {table: public.features}}
- {table: public.bare, kind: feature, subject: "outbox.bare.{h3}", tiles: {zooms: [12]}, geometry: none, feature: {table: public.features}}
`

// The features are in another reference system than the messages, so their previous places are transformed.
func TestRowWithAPreviousPlaceIsAlsoPublishedThere(t *testing.T) {
	t.Parallel()
	const (
		berlin, berlinCell = "15.4.3.5.2.2.1.1.0", "881f1d4891fffff"
		paris, parisCell   = "15.6.6.4.3.1.4.2.2", "881fb46625fffff"
		nowhere            = "x.x.x.x.x.x.x.x.x"
		everywhere         = "$all.$all.$all.$all.$all.$all.$all.$all.$all"
	)
	invalid := []string{"{}", "{4326,1,2}", "{4326,NaN,1,1,1,1,1}", "{4326,NULL,1,1,1,1,1}", "{4326,1,99,1,99,1,99}", "{25832,1e300,1,1,1,1e300,1}", "{999999,1,1,1,1,1,1}"}
	s := newFeatureEnv(t, placeTables, placeOutboxes)
	b := s.run(t)
	for feature, metres := range []string{"0", "300"} {
		exec := func(sql string) {
			testkit.Exec(t, s.url, "BEGIN; "+strings.NewReplacer("$id", fmt.Sprint(feature), "$size", metres).Replace(sql)+"; COMMIT")
		}
		exec(`INSERT INTO features VALUES ($id, 1, shape(13.405, 52.525, $size)); SELECT emit($id, 1, 'created', '` + berlinCell + `', NULL)`)
		s.messagesByFeature(t, uint64(12*feature+3)) // otherwise the look-up finds the feature at its next place
		exec(`SELECT emit($id, 2, 'moved', '` + parisCell + `', place($id)); UPDATE features SET version = 2, geom = shape(2.35, 48.85, $size) WHERE id = $id`)
		s.messagesByFeature(t, uint64(12*feature+9))
		exec(`SELECT emit($id, 3, 'removed', NULL, place($id)); DELETE FROM features WHERE id = $id`)
		s.messagesByFeature(t, uint64(12*feature+12))
	}
	testkit.Exec(t, s.url, "SELECT emit(2, 1, 'odd', NULL, place::float8[]) FROM unnest(ARRAY['"+strings.Join(invalid, "', '")+"']) AS place")
	all := s.messagesByFeature(t, uint64(24+3*len(invalid)))

	for _, outbox := range []string{"lookup", "wal", "bare"} {
		for feature := range 2 {
			m := slices.DeleteFunc(slices.Clone(all[fmt.Sprint(feature)]), func(m featureMessage) bool { return !strings.HasPrefix(m.subject, "outbox."+outbox+".") })
			var got []string
			for _, m := range m {
				was := json.RawMessage("-")
				if m.Previous != nil {
					was = m.Previous.Key
				}
				got = append(got, fmt.Sprintf("%s %s %s", m.Action, strings.TrimPrefix(m.subject, "outbox."+outbox+"."), was))
			}
			want := []string{"created " + berlin + " -", "left " + berlin + ` "` + berlinCell + `"`, "moved " + paris + ` "` + berlinCell + `"`, "removed " + paris + ` "` + parisCell + `"`}
			if !slices.Equal(got, want) {
				t.Errorf("%s, feature %d:\ngot  %q\nwant %q", outbox, feature, got, want)
				continue
			}
			if tiles := string(m[3].Tiles); tiles != "[[12,2074,1409]]" {
				t.Errorf("%s, feature %d: the tiles of the removed feature are %s", outbox, feature, tiles)
			}
			if was := all[fmt.Sprint(feature)][0].BBox; !sameBox(was, m[2].Previous.BBox) {
				t.Errorf("%s, feature %d: the previous bbox is %v, but was published as %v", outbox, feature, m[2].Previous.BBox, was)
			}
		}
	}
	id := testkit.Value[string](t, s.url, "SELECT id::text FROM bare WHERE feature_id = 1 AND event_type = 'moved'")
	if x := inprocess.WantExplained(t, s.cfg, "public.bare:"+id, explain.StatePublished, "OUTBOX"); x.Left != "outbox.bare."+berlin {
		t.Errorf("explain: the message to the previous place has subject %q", x.Left)
	}
	for _, m := range all["2"] {
		want := everywhere // the feature is missing
		if strings.HasPrefix(m.subject, "outbox.bare.") {
			want = nowhere
		}
		if !strings.HasSuffix(m.subject, want) || m.Previous != nil {
			t.Errorf("an invalid previous place is used: %+v", m)
		}
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// sameBox reports whether two bounding boxes differ by less than about 30 m. A transformed box is somewhat larger than the box of the
// transformed geometry.
func sameBox(a, b []float64) bool {
	return slices.EqualFunc(a, b, func(x, y float64) bool { return math.Abs(x-y) < 0.0003 })
}
