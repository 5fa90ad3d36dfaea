package outboxsql_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestATunedOutboxIsStillKnownAsOurs(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, `ALTER TABLE outbox SET (autovacuum_analyze_threshold = 1000), RESET (autovacuum_vacuum_insert_threshold);
		CREATE SCHEMA alike CREATE TABLE outbox (LIKE public.outbox);
		CREATE SCHEMA tuned CREATE TABLE outbox (id int, published_at timestamptz) WITH (autovacuum_vacuum_threshold = 5000);
		CREATE TABLE events (LIKE outbox) WITH (autovacuum_vacuum_threshold = 5000)`)
	for _, table := range []string{"public.outbox", "alike.outbox", "tuned.outbox", "public.events"} {
		own, err := outboxsql.MadeByMigrate(t.Context(), testkit.Connect(t, url), table)
		if err != nil || own != (table == "public.outbox") {
			t.Errorf("%s: %v, %v", table, own, err)
		}
	}
}
