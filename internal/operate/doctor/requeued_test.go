package doctor_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestProposedIndexFindsRequeuedRows(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "requeued", true, []fixCase{{
		name: "a large table with a status column", own: true,
		want: expected{check: "status-index", level: doctor.Warn, seen: "no index"},
		do: func(s *setup) {
			s.exec(`ALTER TABLE outbox ADD status text DEFAULT 'NEW', ADD n serial, ADD padding char(1000) DEFAULT '';
				INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status)
				SELECT 'order', '1', 'made', '{}', 'SENT' FROM generate_series(1, 20000);
				ANALYZE outbox`)
			s.set("outboxes[0].order_by", "n")
			s.set("outboxes[0].published", map[string]any{"column": "status", "pending": "NEW", "done": "SENT"})
			s.useInitRole()
			bridge := testkit.Binary(s).Start(s, testkit.Call{Args: []string{"run"}, Config: s.text()})
			bridge.WaitReady(s, time.Minute)
		},
	}})
}
