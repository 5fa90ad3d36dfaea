package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestVersionOfFeaturesIsFoundOrAskedFor(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	if _, err := conn.Exec(t.Context(), "CREATE EXTENSION IF NOT EXISTS postgis; CREATE SCHEMA maps"); err != nil {
		t.Fatal(err)
	}
	table := func(name, version string) string {
		return "CREATE TABLE maps." + name + " (id serial PRIMARY KEY, geom geometry, " + version + ");"
	}

	for _, c := range []struct{ name, tables, stem, want string }{
		{"SQLAlchemy", table("parcels", "version_id int"), "feature", "feature.version: version_id"},
		{"Rails", table("parcels", "lock_version int"), "feature", "feature.version: lock_version"},
		{"Hibernate", table("parcels", "optlock bigint"), "feature", "feature.version: optlock"},
		{"camel case", table("parcels", `"versionNumber" int`), "feature", "feature.version: versionNumber"},
		{"plain name first", table("parcels", "version_id int, revision int"), "feature", "feature.version: revision"},
		{"plain table first", table("parcels", "version_id int") + table("roads", "version int"), "feature", "feature.table: maps.roads"},

		{"unknown name", table("parcels", "edits int"), "feature", "feature.version of maps.parcels"},
		{"no counter", table("parcels", "version_id uuid"), "feature", "feature.version of maps.parcels"},
		{"foreign key", "CREATE TABLE maps.editions (id int PRIMARY KEY);" + table("parcels", "version_id int REFERENCES maps.editions"), "feature", "feature.version of maps.parcels"},
		{"several tables", table("parcels", "edits int") + table("roads", "edits int"), "feature", "feature.table), feature.version"},
		{"another table has a version", table("parcels", "edits int") + table("roads", "version int"), "parcel", "feature.version of maps.parcels"},
	} {
		t.Run(c.name, func(t *testing.T) {
			outbox := "CREATE TABLE maps.outbox (id uuid PRIMARY KEY, " + c.stem + "_id int, " + c.stem + "_version int, event_type text, created_at timestamptz)"
			got := describe(search(t, conn, "DROP SCHEMA maps CASCADE; CREATE SCHEMA maps;"+c.tables+outbox))["maps.outbox"]
			if !strings.Contains(got, c.want) || strings.Contains(got, "payload") {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestTablesOfADjangoAppAreRecognized(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	got := describe(search(t, conn, `CREATE EXTENSION IF NOT EXISTS postgis;
		CREATE TABLE city_parcel (id uuid PRIMARY KEY, outline geometry, revision int);
		CREATE TABLE city_parcelcopy (LIKE city_parcel INCLUDING ALL);
		CREATE TABLE city_parcelevent (id bigserial PRIMARY KEY, parcel_id uuid, revision int, event_type text, created_at timestamptz);
		CREATE TABLE city_shop (id int PRIMARY KEY, place geometry, lock_version int);
		CREATE TABLE city_outbox (id bigserial PRIMARY KEY, shop_id int, version int, event_type text, payload jsonb, created_at timestamptz)`))

	if text := got["public.city_parcelevent"] + "\n"; !strings.Contains(text, "feature.table: public.city_parcel\n") {
		t.Errorf("an outbox of features is missed:\n%s", text)
	}
	if text := got["public.city_outbox"]; text == "" || strings.Contains(text, "feature") {
		t.Errorf("an outbox with a payload is taken for one of features:\n%s", text)
	}
}
