package start_test

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// startHeld starts a bridge, and returns when it first sends a text to a server. That request goes on when resume is called.
func startHeld(t *testing.T, cfg *config.Config, text string) (b *inprocess.Bridge, resume func()) {
	t.Helper()
	reached := make(chan bool)
	resumed := make(chan bool)
	hold := sync.OnceFunc(func() {
		close(reached)
		<-resumed
	})

	for _, url := range []*string{&cfg.NATS.URL, &cfg.Postgres.URL} {
		proxy, through := testkit.ProxyURL(t, *url)
		*url = through
		proxy.BeforeSending(func(data []byte) {
			if bytes.Contains(data, []byte(text)) {
				hold()
			}
		})
	}
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)

	b = inprocess.Start(t, cfg)
	awaitClosed(t, reached, "the bridge does not send "+text)
	return b, resume
}

// One instance has inspected PostgreSQL. Before it acts on that, another one starts, publishes and stops.
func TestAnOvertakenStartTakesNothingOfTheOtherInstanceForALoss(t *testing.T) {
	t.Parallel()
	const firstRequest = "PUB $JS.API."
	const skips, replays = "snapshot: skip", "on_lost: replay"
	for name, c := range map[string]struct {
		heldAt, slot string
	}{
		"its checkpoint": {firstRequest, skips},
		"its boundary":   {".boundary.", skips},
		"its rows":       {`SELECT count(*) FROM "public"."outbox"`, ""},
		"its replay":     {firstRequest, replays},
		"its new slot":   {"pg_drop_replication_slot", replays},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{
				Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "32MB")},
				Setup:    "DROP TABLE outbox; CREATE TABLE outbox " + numberedColumns,
				Config:   inprocess.Config + "slot: {" + c.slot + "}\n",
			})
			if c.slot == replays {
				first := s.Start(t)
				first.WaitLog(t, time.Minute, "initial copy complete")
				env.Stop(t, first)
				s.LoseSlot(t)
			}

			disableStartLock(t, s.URL)
			late, resume := startHeld(t, inprocess.Load(t, s.Config, nil), c.heldAt)
			other := s.Start(t)
			testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (1)")
			s.AwaitConfirmed(t, time.Minute)
			env.Stop(t, other)

			// Only the other instance's slot has the event of row 2.
			testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (2), (3); DELETE FROM outbox WHERE id = 2")
			resume()
			stored := func() []string { return storedIDs(t, s.JS, "outbox.order.1") }
			testkit.Eventually(t, time.Minute, func() bool { return late.Ended() || slices.Contains(stored(), "3") }, "the last row is stored")
			late.Stop(t)

			if got := stored(); !slices.Equal(got, []string{"1", "2", "3"}) {
				t.Errorf("the rows %v are stored, want 1 to 3", got)
			}
			if c.slot != replays {
				wantNoGap(t, s)
			}
		})
	}
}

func wantNoGap(t *testing.T, s *env.System) {
	t.Helper()
	bucket, err := s.JS.KeyValue(t.Context(), publish.ParkedBucket)
	if err != nil {
		t.Fatal(err)
	}
	_, err = bucket.Get(t.Context(), parking.GapKey(env.Source))
	if !errors.Is(err, jetstream.ErrKeyNotFound) {
		t.Errorf("a gap is recorded, or cannot be read: %v", err)
	}
}
