package outboxsql_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestALockedTableHoldsUpNoQueryAboutAnother(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	const columns = " (id uuid, seq bigint, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz, published_at timestamptz)"
	testkit.Exec(t, url, "CREATE TABLE free"+columns+"; CREATE TABLE child () INHERITS (free); CREATE TABLE busy"+columns+" PARTITION BY HASH (id);"+
		"CREATE TABLE part PARTITION OF busy FOR VALUES WITH (MODULUS 1, REMAINDER 0); CREATE TABLE indexing"+columns+";"+
		"CREATE INDEX ON busy (seq) WHERE published_at IS NULL; CREATE INDEX ON busy (seq); CREATE INDEX ON free (seq) WHERE published_at IS NULL")
	migration, sql := testkit.Connect(t, url), testkit.Connect(t, url)
	if _, err := migration.Exec(t.Context(), "BEGIN; LOCK part; LOCK indexing IN SHARE MODE"); err != nil {
		t.Fatal(err)
	}

	locked, err := outboxsql.Locked(t.Context(), sql, []string{"public.free", "public.busy", "public.indexing"})
	if want := map[string]bool{"public.busy": true, "public.indexing": false}; err != nil || !maps.Equal(locked, want) {
		t.Errorf("locked are %v, want %v: %v", locked, want, err)
	}

	free, err := outboxsql.Open(t.Context(), sql, outboxsql.Spec{Table: &event.Table{Name: "public.free", Kind: event.KindEvent}, Marks: true})
	if err != nil {
		t.Fatal(err)
	}
	// No plan may call a function for the indexes of all tables.
	for _, plan := range []string{"enable_nestloop = on", "enable_nestloop = off", "enable_indexscan = off"} {
		_, setErr := sql.Exec(t.Context(), "SET lock_timeout = '250ms'; SET jit = off; SET "+plan)
		_, accessErr := outboxsql.ReadAccess(t.Context(), sql, free, "seq")
		_, indexErr := outboxsql.IndexOn(t.Context(), sql, free.Name, "seq")
		if err := errors.Join(setErr, accessErr, indexErr); err != nil {
			t.Errorf("with %s: %v", plan, err)
		}
	}
}
