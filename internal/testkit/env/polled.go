package env

import (
	"log/slog"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// RecordPolled records in NATS that the outboxes of a configuration are polled, for a test of tidegate maintain that marks its rows itself.
func RecordPolled(t testing.TB, cfg *config.Config) {
	t.Helper()
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := src.DialNATS(t.Context(), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes(cfg.Source.Name)...); err != nil {
		t.Fatal(err)
	}
	for _, table := range src.OutboxNames() {
		if _, err := conn.Put(t.Context(), parking.MappingKey(cfg.Source.Name, table), []byte(`{"mapping": "{}"}`), 0); err != nil {
			t.Fatal(err)
		}
	}
}
