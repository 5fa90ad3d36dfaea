package env

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// These templates have the tables that the migrations create with their default options.
var (
	Migrated            = testkit.Template{Name: "migrated_template", Prepare: Migrate}
	MigratedWithPostGIS = testkit.Template{Name: "migrated_postgis_template", PostGIS: true, Prepare: Migrate}
)

// Migrate runs the migrations with their default options.
func Migrate(t testing.TB, url string) {
	t.Helper()
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
}
