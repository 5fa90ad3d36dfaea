package relay_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A replay publishes rows from the tables that the streams lack. These rows are later than the parked ones.
func TestReplayedRowsDoNotOvertakeAParkedOne(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	e.insert(t, "a", 1, 10)
	e.insert(t, "a", 2, 2000)
	e.insert(t, "a", 3, 10)
	e.wantStates(t, "parked 2, waiting 3")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	testkit.DropSlots(t, e.url)
	e.insert(t, "a", 4, 10)
	e.insert(t, "b", 1, 10)
	e.setMaxMsgSize(t, 10_000)
	r, err := relay.New(e.cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.SetReplay(&oldrows.ReplayOptions{Follow: true})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	e.wantEvents(t, "b", " 1")
	e.insert(t, "a", 5, 10)
	e.wantStates(t, "parked 2, waiting 3, waiting 4, waiting 5")
	e.requestAndWait(t, parking.Retry, "2")
	e.wantEvents(t, "a", " 1 2* 3* 4* 5*")
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A failed row ends the release that it is part of, but not the next one, which begins at once.
func TestFailedRetryDoesNotStarveTheNextRelease(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, baseConfig+"publish: {max_row: 1MiB}\n", func(*parkingEnv) {})
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, e.url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "it is streaming")
	e.insert(t, "a", 1, 2000)
	e.insert(t, "a", 2, 2<<20)
	e.wantStates(t, "parked 1, parked 2")
	e.setMaxMsgSize(t, 10_000)
	e.request(t, parking.Retry, func(*parking.Row) bool { return true })
	e.wantEvents(t, "a", " 1*")
	e.wantStates(t, "parked 2")
}
