package migrations_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestDeprecatedSchemaScriptCreatesOnlyTheNamedOutboxes(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	for _, c := range []struct{ url, outbox, want string }{
		{pg.PlainDatabase(t), "app.events", "tidegate.schema_version"},
		{pg.PlainDatabase(t), "public.outbox", "tidegate.schema_version outbox tidegate.emit"},
		{pg.Database(t), "public.feature_outbox", "tidegate.schema_version feature_outbox"},
	} {
		script, err := migrations.SchemaScript([]string{c.outbox})
		if err != nil {
			t.Fatal(err)
		}
		conn := connect(t, c.url)
		exec(t, conn, script)
		const created = `SELECT concat_ws(' ', to_regclass('tidegate.schema_version'), to_regclass('outbox'), to_regclass('feature_outbox'),
			to_regproc('tidegate.emit'))`
		if got := query[string](t, conn, created); got != c.want {
			t.Errorf("%s: created %q, want %q", c.outbox, got, c.want)
		}
		up(t, c.url, migrations.Options{}) // the others can follow
	}
}
