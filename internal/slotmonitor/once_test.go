package slotmonitor_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// PostgreSQL advances a slot's catalog_xmin only about every 15 seconds, so it does not show which rows are published.
func TestSingleReportCountsOnlyUnpublishedRows(t *testing.T) {
	s := env.New(t, env.Options{Program: testkit.PlainBinary(t)})
	s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n::text, 'made' FROM generate_series(1, 100) AS n")
	s.AwaitAll(t, time.Minute)
	reports, err := slotmonitor.Once(t.Context(), slotmonitor.Options{
		Connect: connector(s.URL), Slot: "tidegate", Publication: "tidegate", Limits: limits, Log: slog.New(slog.DiscardHandler),
		Outboxes: []outboxsql.Spec{outbox("public.outbox", "id", "created_at")},
	}, 10*time.Millisecond)
	if err != nil || len(reports) != 1 || reports[0].Backlog.Rows != 0 {
		t.Errorf("%+v, %v", reports, err)
	}
}
