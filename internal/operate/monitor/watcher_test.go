package monitor

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// The other tests give the judge its checks. Here the monitor makes them, beside a real bridge.
func TestAMonitorCountsTheBacklogOfABridgeThatHasDied(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark})
	bridge := s.Start(t)
	cfg := inprocess.Load(t, s.Config, nil)
	cfg.HTTP.Listen = strings.TrimPrefix(bridge.URL(""), "http://")
	testkit.Eventually(t, time.Minute, func() bool {
		answer, err := bridgestatus.AskConfigured(t.Context(), cfg, cfg.HTTP.Listen)
		return err == nil && answer.Backlog != nil
	}, "the bridge reports its backlog")

	o := bridgestatus.MonitorOptions(cfg, slog.New(slog.DiscardHandler))
	o.Slot, o.Outboxes = "", nil
	o.Interval = 50 * time.Millisecond
	w, err := newWatcher(cfg, o, newLastSeen(health.NewRegistry(), o))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- w.watch(t.Context()) }()
	t.Cleanup(func() { <-ended })

	wantBacklog := func(rows int) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, func() bool {
			w.last.mu.Lock()
			defer w.last.mu.Unlock()
			return w.last.backlog != nil && int(w.last.backlog.Rows) == rows
		}, "the monitor shows a backlog of %d rows", rows)
	}
	wantBacklog(0)

	bridge.Kill(t)
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'Placed')"
	for rows := 1; rows <= 2; rows++ {
		testkit.Exec(t, s.URL, insert)
		wantBacklog(rows)
	}
}
