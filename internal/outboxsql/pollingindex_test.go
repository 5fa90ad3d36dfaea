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
	access, err := table.Access(t.Context(), conn, "seq")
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
