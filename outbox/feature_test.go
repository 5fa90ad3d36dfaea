package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// statement returns a change that runs one SQL statement.
func statement(ctx context.Context, tx any, sql string, args ...any) func() error {
	return func() (err error) {
		switch tx := tx.(type) {
		case pgx.Tx:
			_, err = tx.Exec(ctx, sql, args...)
		case sqlTx:
			_, err = tx.ExecContext(ctx, sql, args...)
		}
		return err
	}
}

// cellAt returns the H3 cell of a position, computed with the H3 library as a consumer would.
func cellAt(lon, lat float64, resolution int) string {
	return mustH3(h3.LatLngToCell(h3.LatLng{Lat: lat, Lng: lon}, resolution)).String()
}

const featureEvents = "SELECT concat_ws(' ', feature_id, event_type, feature_version, coalesce(routing_key, '-'), schema_version, previous_place) FROM feature_outbox ORDER BY seq"

func TestFeatureEventHasCurrentCellAndPreviousPlace(t *testing.T) {
	t.Parallel()
	url := database(t)
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			testkit.Exec(t, url, "TRUNCATE features, feature_outbox RESTART IDENTITY")
			f := &outbox.Feature{Type: "created"}
			steps := []struct{ event, sql string }{
				{"moved", "UPDATE features SET version = version + 1, geom = ST_SetSRID(ST_MakePoint(11.575, 48.137), 4326)"},
				{"renamed", "UPDATE features SET version = version + 1"},
				{"cleared", "UPDATE features SET version = version + 1, geom = NULL"},
				{"placed", "UPDATE features SET version = version + 1, geom = 'SRID=4326;POLYGON((13 52, 14 52, 14 53, 13 53, 13 52))'"},
				{"emptied", "UPDATE features SET version = version + 1, geom = 'SRID=4326;POLYGON EMPTY'"},
				{"placed", "UPDATE features SET version = version + 1, geom = 'SRID=4326;POINT(13.405 52.525)'"},
				{"removed", "DELETE FROM features"},
			}
			inTx(t, url, d.mode, d.sql, func(tx any) error {
				err := outbox.WriteFeature(t.Context(), tx, f, create(t.Context(), tx, f))
				for _, step := range steps {
					change := statement(t.Context(), tx, step.sql)
					err = errors.Join(err, outbox.WriteFeature(t.Context(), tx, &outbox.Feature{ID: f.ID, Type: step.event}, change))
				}
				return err
			})
			want := []string{
				"1 created 1 881f1d4891fffff 2",
				"1 moved 2 " + cellAt(11.575, 48.137, 8) + " 2 {4326,13.405,52.525,13.405,52.525,13.405,52.525}",
				"1 renamed 3 " + cellAt(11.575, 48.137, 8) + " 2",
				"1 cleared 4 - 2 {4326,11.575,48.137,11.575,48.137,11.575,48.137}",
				"1 placed 5 " + cellAt(13.5, 52.5, 8) + " 2",
				"1 emptied 6 - 2 {4326,13.5,52.5,13,52,14,53}",
				"1 placed 7 881f1d4891fffff 2",
				"1 removed 8 - 2 {4326,13.405,52.525,13.405,52.525,13.405,52.525}",
			}
			if got := testkit.Column[string](t, url, featureEvents); !slices.Equal(got, want) {
				t.Errorf("events:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

// create returns a change that creates a feature and sets the id of f.
func create(ctx context.Context, tx any, f *outbox.Feature) func() error {
	const insert = "INSERT INTO features (geom) VALUES ('SRID=4326;POINT(13.405 52.525)') RETURNING id"
	return func() error {
		if tx, ok := tx.(pgx.Tx); ok {
			return tx.QueryRow(ctx, insert).Scan(&f.ID)
		}
		return tx.(sqlTx).QueryRowContext(ctx, insert).Scan(&f.ID)
	}
}

// TestUnusualGeometriesDoNotFailTheChange includes geometries that PostGIS functions reject. With GEOS 3.11, ST_PointOnSurface crashes the server on
// some.
func TestUnusualGeometriesDoNotFailTheChange(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, "ALTER TABLE features ALTER geom TYPE geometry; INSERT INTO features (id) VALUES (1)")
	conn := testkit.Connect(t, url)
	for _, c := range []struct{ shape, key, place string }{
		{"'SRID=4326;MULTIPOINT(EMPTY, 13.405 52.525)'", "881f1d4891fffff", "{4326,13.405,52.525,13.405,52.525,13.405,52.525}"},
		{"'SRID=4326;MULTILINESTRING(EMPTY, (13.405 52.525, 13.4051 52.525))'", "881f1d4891fffff", "{4326,13.405,52.525,13.405,52.525,13.4051,52.525}"},
		{"'SRID=4326;MULTIPOINT(EMPTY)'", "-", "-"},
		{"'SRID=4326;GEOMETRYCOLLECTION(GEOMETRYCOLLECTION(POINT(13.405 52.525)), POINT EMPTY)'", "-", "{4326,13.405,52.525,13.405,52.525,13.405,52.525}"},
		{"'SRID=4326;CIRCULARSTRING(0 0, 1 1, 2 0)'", cellAt(1, 1, 8), "{4326,1,1,0,0,2,1}"},
		{"'SRID=4326;CURVEPOLYGON(CIRCULARSTRING(0 0, 1 1, 2 0, 1 -1, 0 0))'", cellAt(1, 0.0245, 8), "{4326,1,0.024533837163708924,0,-1,2,1}"},
		{"'SRID=4326;TIN(((0 0, 1 0, 0 1, 0 0)))'", "-", "{4326,0.25,0.5,0,0,1,1}"},
		{"'SRID=4326;POLYHEDRALSURFACE(((0 0, 1 0, 0 1, 0 0)))'", "-", "{4326,0.25,0.5,0,0,1,1}"},
		{"'SRID=4326;POLYGON((179 0, -179 0, -179 1, 179 1, 179 0))'", "-", "{4326,0,0.5,-179,0,179,1}"},
		{"ST_SetSRID(ST_MakePoint('NaN', 1), 4326)", "-", "-"},
		{"ST_SetSRID(ST_MakePoint('Infinity', 1), 4326)", "-", "-"},
		{"'SRID=4326;POINT(1 100)'", "-", "{4326,1,100,1,100,1,100}"},
		{"'POINT(1 2)'", "-", "{0,1,2,1,2,1,2}"},
		{"'SRID=990001;POINT(1 2)'", "-", "{990001,1,2,1,2,1,2}"},
		{"'SRID=3857;POINT(0 0)'", cellAt(0, 0, 8), "{3857,0,0,0,0,0,0}"},
		{"'SRID=25833;POINT(500000 0)'", cellAt(15, 0, 8), "{25833,500000,0,500000,0,500000,0}"},
	} {
		err := pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
			for _, geom := range []string{c.shape, "NULL"} {
				f := &outbox.Feature{ID: 1, Type: "changed"}
				if err := outbox.WriteFeature(t.Context(), tx, f, statement(t.Context(), tx, "UPDATE features SET version = version + 1, geom = "+geom)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%s: %v", c.shape, err)
		}
		got := testkit.Column[string](t, url, "SELECT concat_ws(' ', coalesce(routing_key, '-'), coalesce(previous_place[1:7]::text, '-')) FROM feature_outbox ORDER BY seq DESC LIMIT 2")
		if want := []string{"- " + c.place, c.key + " -"}; !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", c.shape, got, want)
		}
	}
}

// TestCaptureIsSuppressedOnlyDuringTheChange has a trigger that records the setting by which capture triggers are suppressed.
func TestCaptureIsSuppressedOnlyDuringTheChange(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, `CREATE TABLE settings (n serial, announced text);
		CREATE FUNCTION record_setting() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO settings (announced) VALUES (current_setting('tidegate.announced', true)); RETURN NULL; END $$;
		CREATE TRIGGER record_setting AFTER UPDATE ON features FOR EACH STATEMENT EXECUTE FUNCTION record_setting();
		INSERT INTO features (id) VALUES (1)`)
	const update = "UPDATE features SET version = version + 1"
	f := &outbox.Feature{ID: 1, Type: "changed"}
	for _, d := range drivers {
		testkit.Exec(t, url, "TRUNCATE settings RESTART IDENTITY")
		inTx(t, url, d.mode, d.sql, func(tx any) error {
			change := statement(t.Context(), tx, update)
			failing := func() error { return errors.Join(change(), errApplication) }
			panicking := func() error { panic(errors.Join(change(), errApplication)) }
			for _, before := range []string{"", "public.parcels"} {
				err := errors.Join(statement(t.Context(), tx, "SELECT set_config('tidegate.announced', '"+before+"', true)")(),
					outbox.WriteFeature(t.Context(), tx, f, change), change())
				if err != nil {
					return err
				}
				for _, fn := range []func() error{failing, panicking} {
					if err := catchPanic(func() error { return outbox.WriteFeature(t.Context(), tx, f, fn) }); !errors.Is(err, errApplication) {
						t.Errorf("%s: WriteFeature returned %v instead of the application's error", d.name, err)
					}
					if err := change(); err != nil {
						return err
					}
				}
			}
			return nil
		})
		want := slices.Concat(slices.Repeat([]string{"public.features", ""}, 3), slices.Repeat([]string{"public.parcels,public.features", "public.parcels"}, 3))
		if got := testkit.Column[string](t, url, "SELECT announced FROM settings ORDER BY n"); !slices.Equal(got, want) {
			t.Errorf("%s: the trigger sees %q, want %q", d.name, got, want)
		}
	}
}

func TestFeatureOutsideOfItsProjectionCanBeCorrected(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, "ALTER TABLE features ALTER geom TYPE geometry; INSERT INTO features (id, geom) VALUES (1, 'SRID=25833;POINT(1e20 1e20)')")
	inTx(t, url, "", false, func(tx any) error {
		f := &outbox.Feature{ID: 1, Type: "corrected"}
		return outbox.WriteFeature(t.Context(), tx, f, statement(t.Context(), tx, "UPDATE features SET version = version + 1, geom = 'SRID=25833;POINT(500000 0)'"))
	})
	if key := testkit.Value[string](t, url, "SELECT routing_key FROM feature_outbox"); key != cellAt(15, 0, 8) {
		t.Errorf("the event has the cell %s", key)
	}
}

func TestEventOfAMissingFeatureIsRefused(t *testing.T) {
	t.Parallel()
	url := database(t)
	inTx(t, url, "", false, func(tx any) error {
		for _, id := range []any{nil, 7} {
			err := outbox.WriteFeature(t.Context(), tx, &outbox.Feature{ID: id, Type: "created"}, statement(t.Context(), tx, "INSERT INTO features DEFAULT VALUES"))
			if err == nil || !strings.Contains(err.Error(), "a change that creates one must set ID") {
				t.Errorf("id %v: %v", id, err)
			}
		}
		err := outbox.WriteFeature(t.Context(), tx, &outbox.Feature{ID: 1}, func() error { t.Error("the change runs"); return nil })
		if err == nil || !strings.Contains(err.Error(), "the event type is empty") {
			t.Errorf("without a type: %v", err)
		}
		return nil
	})
}

func TestChangeThatDoesNotRaiseTheVersionIsRefused(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, "INSERT INTO features (id, version) VALUES (1, 10)")
	inTx(t, url, "", false, func(tx any) error {
		f := &outbox.Feature{ID: 1, Type: "moved"}
		for _, change := range []string{"SET geom = 'SRID=4326;POINT(13.405 52.525)'", "SET version = 9"} {
			err := outbox.WriteFeature(t.Context(), tx, f, statement(t.Context(), tx, "UPDATE features "+change))
			if err == nil || !strings.Contains(err.Error(), `SET "version" = "version" + 1`) {
				t.Errorf("%s: %v", change, err)
			}
			t.Log(err)
		}
		return nil
	})
	if events := testkit.Column[string](t, url, featureEvents); len(events) > 0 {
		t.Errorf("events were written: %q", events)
	}
}

func TestFeatureTablesAndColumnsAreConfigurable(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, `CREATE SCHEMA gis; CREATE TABLE gis."Parcels" (nr uuid PRIMARY KEY DEFAULT gen_random_uuid(), shape geography(Polygon), changed_at timestamptz DEFAULT '2026-12-01Z');
		CREATE TABLE gis.parcel_outbox (LIKE feature_outbox INCLUDING ALL);
		ALTER TABLE gis.parcel_outbox ALTER feature_id TYPE uuid USING NULL, ALTER feature_version TYPE timestamptz USING NULL`)
	parcels := outbox.Features{Table: "gis.Parcels", Outbox: "gis.parcel_outbox", ID: "nr", Version: "changed_at", Geometry: "shape", Resolution: 10, Centroid: true}
	const id = "3f9c7a52-0c1e-4b7d-9a70-5d2f6c1b8e43"
	for _, d := range drivers {
		testkit.Exec(t, url, "TRUNCATE gis.parcel_outbox")
		inTx(t, url, d.mode, d.sql, func(tx any) error {
			f := &outbox.Feature{ID: id, Type: "surveyed", SchemaVersion: 7}
			return errors.Join(parcels.Write(t.Context(), tx, f, statement(t.Context(), tx, `INSERT INTO gis."Parcels" VALUES ('`+id+`', 'POLYGON((0 0, 4 0, 0 4, 0 0))')`)),
				parcels.Write(t.Context(), tx, f, statement(t.Context(), tx, `DELETE FROM gis."Parcels"`)))
		})
		got := testkit.Column[string](t, url, "SELECT concat_ws(' ', feature_id, feature_version AT TIME ZONE 'UTC', routing_key, schema_version, previous_place[2:3]) FROM gis.parcel_outbox ORDER BY seq")
		want := []string{id + " 2026-12-01 00:00:00 " + cellAt(4.0/3, 4.0/3, 10) + " 7", id + " 2026-12-01 00:00:00 7 {1.3333333333333333,1.3333333333333333}"}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %s", d.name, fmt.Sprintf("%q", got))
		}
	}
}

func mustH3[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
