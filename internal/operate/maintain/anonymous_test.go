package maintain_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/pg/anonymous"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const openByDefault = `
	DO $$ BEGIN CREATE ROLE anon; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$;
	DO $$ BEGIN CREATE ROLE own_service; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$;
	ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, own_service, PUBLIC;
	ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO anon, own_service;
	ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO anon, own_service;
	CREATE TABLE "it's $private$" (id int PRIMARY KEY)`

// Package inbox may not import package anonymous.
func TestInboxKnowsAllAnonymousRoles(t *testing.T) {
	if !strings.Contains(inbox.Schema, anonymous.Roles) {
		t.Errorf("inbox/schema.sql lacks %s", anonymous.Roles)
	}
}

func TestAnonymousRolesGetNothingThatTidegateCreates(t *testing.T) {
	const own = "it's $private$"
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	script, err := migrations.Script(false)
	must(t, err)
	for name, tt := range map[string]struct {
		create func(t *testing.T, url string)
		open   string
	}{
		"up and maintain": {func(t *testing.T, url string) {
			_, err := migrations.Up(t.Context(), url, migrations.Options{Partition: migrations.Daily})
			must(t, err)
			testkit.Exec(t, url, testkit.Value[string](t, url, `SELECT 'DROP TABLE ' || string_agg(relid::text, ', ')
				FROM (SELECT relid FROM pg_partition_tree('outbox') ORDER BY relid::text DESC LIMIT 3) AS p`))
			if len(run(t, newMaintainer(t, pollingConfig, url)).Created) == 0 {
				t.Error("no partition was created")
			}
		}, own},
		"script, a grant, and the script again": {func(t *testing.T, url string) {
			testkit.Exec(t, url, script+"GRANT ALL ON features TO anon;"+script)
		}, "features, " + own},
		"only capture": {func(t *testing.T, url string) {
			testkit.Exec(t, url, "CREATE TABLE outbox (aggregate_type text, aggregate_id text, event_type text, payload jsonb)")
		}, own + ", outbox"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := testkit.SharedPostgres(t).Database(t)
			testkit.Exec(t, url, openByDefault)
			tt.create(t, url)
			_, err := migrations.Capture{Table: own, Columns: []string{"id"}}.Create(t.Context(), url)
			must(t, err)
			testkit.Exec(t, url, inbox.Schema)
			testkit.Exec(t, url, `SET ROLE anon; INSERT INTO "`+own+`" VALUES (1);
				SELECT FROM tidegate.uncaptured; SELECT tried FROM tidegate.uncaptured_rows; RESET ROLE`)
			const created = `SELECT coalesce(string_agg(relname, ', ' ORDER BY relname), '') FROM pg_class
				WHERE oid >= (SELECT oid FROM pg_class WHERE relname LIKE 'it''s%' AND relkind = 'r') AND relkind IN ('r', 'p', 'S', 'v') AND `
			const may = "has_table_privilege('anon', oid, CASE relkind WHEN 'v' THEN 'TRIGGER' ELSE 'SELECT, INSERT, UPDATE' END)"
			for query, want := range map[string]string{
				created + may: tt.open,
				created + "NOT " + strings.Replace(may, "anon", "own_service", 1):                                                         "",
				"SELECT count(*)::text FROM outbox":                                                                                       "1",
				"SELECT has_function_privilege('anon', tgfoid, 'EXECUTE')::text FROM pg_trigger WHERE tgname = 'tidegate_capture_insert'": "false",
			} {
				if got := testkit.Value[string](t, url, query); got != want {
					t.Errorf("%s: got %q, want %q", query, got, want)
				}
			}
		})
	}
}
