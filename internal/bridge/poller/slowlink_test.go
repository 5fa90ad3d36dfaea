package poller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Every read of the stream takes longer than a quarter of its duplicate window of 100 ms.
func TestInterruptedBatchEndsOnASlowLink(t *testing.T) {
	testkit.RealClock(t, "a slow link")
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	e.interruptCommit(testkit.CommitLost)
	e.Insert("a", 2, 10)
	link, url := testkit.ProxyURL(t, e.NATS.BridgeURL())
	link.Slow(20*time.Millisecond, 0)
	e.start(strings.Replace(pollConfig, "{{.NATS}}", url, 1))
	e.wantUnpublished("")
	if got := fmt.Sprint(e.messages()); got != "map[a:[1 2]]" {
		t.Errorf("the stream has %s", got)
	}
}
