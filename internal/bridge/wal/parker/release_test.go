package parker_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// A replay publishes rows from the tables that the streams lack. These rows are later than the parked ones.
func TestReplayedRowsDoNotOvertakeAParkedOne(t *testing.T) {
	t.Parallel()
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	b := e.StartStreaming(t)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	e.WantStates("parked 2, waiting 3")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	testkit.DropSlots(t, e.URL)
	e.Insert("a", 4, 10)
	e.Insert("b", 1, 10)
	e.SetMaxMsgSize(10_000)
	r, err := service.New(e.Config, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.SetReplay(&oldrows.ReplayOptions{Follow: true})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	e.WantEvents("b", "1")
	e.Insert("a", 5, 10)
	e.WantStates("parked 2, waiting 3, waiting 4, waiting 5")
	e.RequestAndWait(parking.Retry, "2")
	e.WantEvents("a", "1 2* 3* 4* 5*")
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A failed row ends the release that it is part of, but not the next one, which begins at once.
func TestFailedRetryDoesNotStarveTheNextRelease(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.Config+"publish: {max_row: 1MiB}\n", func(*inprocess.Parking) {})
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, e.URL, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "it is streaming")
	e.Insert("a", 1, 2000)
	e.Insert("a", 2, 2<<20)
	e.WantStates("parked 1, parked 2")
	e.SetMaxMsgSize(10_000)
	e.Request(parking.Retry, func(*parking.Row) bool { return true })
	e.WantEvents("a", "1*")
	e.WantStates("parked 2")
}
