package outboxsql_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestIndexThatFailsAChangeOfTypeSaysSo(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int, seq int, published_at timestamptz, "+columns+")")
	table, err := outboxsql.Open(t.Context(), conn, delayedSpec(""))
	must(t, err)
	access, err := outboxsql.ReadAccess(t.Context(), conn, table, "seq")
	must(t, err)
	if caution := sqlcaution.Of(access.CreateIndex[0]); caution != sqlcaution.IndexBlocksTypes {
		t.Errorf("the caution for %s is %q", access.CreateIndex[0], caution)
	}

	const migration = "ALTER TABLE outbox ALTER aggregate_id DROP DEFAULT, ALTER aggregate_id TYPE uuid USING aggregate_id::uuid"
	for _, create := range [][]string{{"DO $do$ " + table.IndexBlock() + " $do$"}, {access.CreateIndex[0], access.CommentIndex}} {
		for _, statement := range create {
			testkit.Exec(t, url, statement)
		}
		if _, err := conn.Exec(t.Context(), migration); err == nil {
			t.Fatal("the migration succeeds, so the warning is not needed")
		}
		comment := testkit.Value[string](t, url, "SELECT concat(obj_description('outbox_unpublished_idx'::regclass))")
		if !strings.Contains(comment, sqlcaution.IndexBlocksTypes) {
			t.Errorf("the comment on the index is %q", comment)
		}
		testkit.Exec(t, url, "DROP INDEX CONCURRENTLY outbox_unpublished_idx")
	}
	testkit.Exec(t, url, migration)
}

func TestAggregateIDThatCannotBeHashedGetsOneIndexWithoutIt(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	testkit.Exec(t, url, "CREATE TYPE few AS ENUM ('1'); CREATE DOMAIN over_few AS few")
	for _, typ := range []string{"few", "over_few"} {
		for _, marks := range []bool{true, false} {
			testkit.Exec(t, url, `DROP TABLE IF EXISTS outbox; CREATE TABLE outbox (id int, seq int, published_at timestamptz, `+columns+`);
				ALTER TABLE outbox DROP aggregate_id, ADD aggregate_id `+typ)
			spec := delayedSpec("")
			spec.Marks, spec.Deletes = marks, !marks
			table, err := outboxsql.Open(t.Context(), conn, spec)
			must(t, err)
			lacking, err := outboxsql.ReadAccess(t.Context(), conn, table, "seq")
			must(t, err)

			script := "DO $do$ " + table.IndexBlock() + " $do$"
			for _, create := range []string{script, lacking.CreateIndex[0]} {
				testkit.Exec(t, url, create)
				testkit.Exec(t, url, script)
				access, err := outboxsql.ReadAccess(t.Context(), conn, table, "seq")
				must(t, err)
				if access.Indexed || access.Unhashable != "aggregate_id" || len(access.CreateIndex) > 0 {
					t.Errorf("%s, marks %t: the access is %+v", typ, marks, access)
				}
				only := testkit.Value[string](t, url, "SELECT (SELECT indexrelid::regclass::text FROM pg_index WHERE indrelid = 'outbox'::regclass)")
				testkit.Exec(t, url, "DROP INDEX "+only)
			}
		}
	}
}
