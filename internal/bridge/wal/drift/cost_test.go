package drift_test

import (
	"log/slog"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestCheckOfAnUnchangedCatalogTakesTwoStatements(t *testing.T) {
	t.Parallel()
	url := testkit.Postgres(t, testkit.Conf("shared_preload_libraries", "pg_stat_statements")).PlainDatabase(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, "CREATE EXTENSION pg_stat_statements; CREATE PUBLICATION tidegate FOR TABLE outbox")
	cfg := inprocess.Load(t, inprocess.Config, map[string]string{"PG": url, "NATS": "nats://127.0.0.1:1"})
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	m := drift.New(src)
	defer m.Disconnect()
	for range 2 {
		testkit.Exec(t, url, "SELECT pg_stat_statements_reset()")
		if err := m.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	sent := testkit.Column[string](t, url, "SELECT left(query, 60) FROM pg_stat_statements, generate_series(1, calls) WHERE query NOT LIKE '%pg_stat_statements%'")
	if len(sent) != 2 {
		t.Errorf("the second check sends %q", sent)
	}
	testkit.Exec(t, url, "ALTER PUBLICATION tidegate DROP TABLE outbox")
	if err := m.Check(t.Context()); !errorpolicy.IsDrift(err) {
		t.Errorf("the first check after a drift returns %v", err)
	}
}
