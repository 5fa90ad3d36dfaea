package poller_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// After a restore of NATS, the bucket lists a row as parked that was published and marked since, and the stream lacks it.
func TestMarkedRowIsMissingAlthoughItIsListedAsParked(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 5000)
	e.start(pollConfig)
	testkit.Eventually(t, time.Minute, func() bool { return len(env.Parked(t, e.NATS.URL(), "app")) == 1 }, "the row is parked")
	v, err := verify.New(e.load(pollConfig), slog.New(slog.DiscardHandler))
	noError(t, err)
	defer v.Close()
	for want := range int64(2) {
		found, err := v.Verify(t.Context(), repair.Verify, verify.Options{})
		noError(t, err)
		if found.After.Missing() != want {
			t.Errorf("%d rows are missing, want %d", found.After.Missing(), want)
		}
		noError(t, found.Close())
		testkit.Exec(t, e.URL, "UPDATE outbox SET published_at = now()")
	}
}

func TestBucketDeletedBetweenSessionsIsReported(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	link, url := testkit.ProxyURL(t, e.NATS.BridgeURL())
	e.Insert("a", 1, 10)
	b := e.start(strings.Replace(pollConfig, "{{.NATS}}", url, 1))
	e.wantUnpublished("")
	link.Refuse()
	testkit.Eventually(t, time.Minute, func() bool { return b.Resources.Health.Reported("session") }, "the session has ended")
	noError(t, e.JS.DeleteKeyValue(t.Context(), publish.ParkedBucket))
	link.Heal()
	if err := b.wait(); !publish.IsLoss(err) || !strings.Contains(err.Error(), publish.ParkedStream) {
		t.Errorf("the bridge ends with %v, want the loss of the bucket", err)
	}
}
