package poller_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLossInTheStreamStopsPollingUntilItIsAccepted(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	purge := func(e *pollEnv, _ string) {
		s, err := e.JS.Stream(e.t.Context(), "OUTBOX")
		noError(e.t, err)
		noError(e.t, s.Purge(e.t.Context()))
	}
	remove := func(e *pollEnv, _ string) { noError(e.t, e.JS.DeleteStream(e.t.Context(), "OUTBOX")) }
	refill := func(e *pollEnv, _ string) {
		remove(e, "")
		e.SetMaxMsgSize(1000)
		for range 5 {
			_, err := e.JS.Publish(e.t.Context(), "outbox.other", nil)
			noError(e.t, err)
		}
	}
	for name, c := range map[string]struct {
		lose           func(e *pollEnv, backup string)
		published      string
		stopped, quick bool
	}{
		"restored":                {lose: func(e *pollEnv, backup string) { e.NATS.Restore(e.t, backup) }, published: "mark", quick: true},
		"purged":                  {lose: purge, published: "mark"},
		"deleted":                 {lose: remove, published: "delete"},
		"recreated":               {lose: refill, published: "delete"},
		"purged while stopped":    {lose: purge, published: "delete", stopped: true, quick: true},
		"deleted while stopped":   {lose: remove, published: "mark", stopped: true},
		"recreated while stopped": {lose: refill, published: "mark", stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			if !c.quick {
				testkit.Long(t)
			}
			t.Parallel()
			e, config := newParkingEnv(t), pollConfig+"poll: {published: "+c.published+"}\n"
			e.grant(config)
			b := e.start(config)
			e.Insert("a", 1, 10)
			e.wantUnpublished("")
			backup := e.NATS.Backup(t)
			e.JS = e.NATS.JetStream(t)
			e.Insert("a", 2, 10)
			e.wantUnpublished("")
			if c.stopped {
				noError(t, b.stop())
			}
			c.lose(e, backup)
			if !c.stopped && !publish.IsLoss(b.wait()) {
				t.Fatal("the running bridge does not report the loss")
			}
			e.Insert("b", 3, 10)
			if err := e.start(config).wait(); !publish.IsLoss(err) {
				t.Fatalf("the next start ends with %v, want the loss", err)
			}
			e.wantUnpublished("3")

			a, err := accept.Check(t.Context(), e.load(config), slog.New(slog.DiscardHandler))
			noError(t, err)
			defer a.Close()
			if len(a.Findings) != 1 {
				t.Fatalf("accept finds %v, want one loss", a.Findings)
			}
			if a.Findings[0].Purged != strings.HasPrefix(name, "purged") {
				t.Errorf("found a purge: %t", a.Findings[0].Purged)
			}
			noError(t, a.Apply(t.Context()))
			b = e.start(config)
			e.Insert("a", 4, 10)
			e.wantUnpublished("")
			noError(t, b.stop())
		})
	}
}
