package drift_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestMappedColumnThatTheSlotDoesNotSendIsReported(t *testing.T) {
	s := env.New(t, env.Options{})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, `ALTER TABLE outbox DROP aggregate_version, ADD aggregate_version bigint GENERATED ALWAYS AS (7) STORED,
			ADD unmapped int GENERATED ALWAYS AS (1) STORED;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'made')`)
	testkit.Eventually(t, 20*time.Second, func() bool { return strings.Contains(bridge.Log(), "the slot does not send a mapped column") }, "the bridge warns")
	doctor := testkit.Call{Args: []string{"doctor"}, Config: s.Config}
	if _, out := s.Program.Run(t, time.Minute, doctor); !strings.Contains(out, "aggregate_version is generated") || strings.Contains(out, "unmapped") {
		t.Errorf("doctor prints:\n%s", out)
	}
	testkit.Exec(t, s.URL, "ALTER TABLE outbox DROP event_type, ADD event_type text GENERATED ALWAYS AS ('made') STORED")
	if code, out := s.Program.Run(t, time.Minute, doctor); code == 0 || !strings.Contains(out, "event_type is generated") {
		t.Errorf("doctor exits with %d:\n%s", code, out)
	}
}
