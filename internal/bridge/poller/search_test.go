package poller_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAPollWithoutRowsOpensNoTransaction(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	proxy, through := testkit.ProxyURL(t, e.role.URL)
	var searches, locks atomic.Int64
	proxy.BeforeSending(func(data []byte) {
		searches.Add(int64(bytes.Count(data, []byte("WITH heads"))))
		locks.Add(int64(bytes.Count(data, []byte("EXPLAIN UPDATE"))))
	})
	e.start(strings.Replace(pollConfig, "{{.PG}}", through, 1) + "poll: {min_delay: 1ms, max_delay: 1ms}")

	testkit.Eventually(t, time.Minute, func() bool { return searches.Load() >= 100 }, "the bridge polls")
	if locked := locks.Load(); locked > searches.Load()/2 {
		t.Errorf("the table was locked %d times for %d polls", locked, searches.Load())
	}
	e.Insert("a", 1, 10)
	e.WantEvents("a", "1")
}

func TestARowThatMayNoLongerBeMarkedIsNotPublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	b := e.start(pollConfig)
	e.wantUnpublished("")

	e.role.Expect("permission denied for table outbox")
	testkit.Exec(t, e.URL, "REVOKE UPDATE ON outbox FROM "+e.role.Name)
	e.Insert("a", 2, 10)
	// A bridge whose session has worked tries again, and any other exits.
	isRefused := func() bool { return b.log.has("permission denied") || len(b.done) > 0 }
	testkit.Eventually(t, time.Minute, isRefused, "the bridge meets the refusal")
	e.WantEvents("a", "1")
}
