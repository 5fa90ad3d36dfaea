package console_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	batches = 10 // a second
	// maxViewTime is the maximum CPU time for showing another view, in the median: a busy machine slows some.
	maxViewTime = 200 * time.Millisecond
	// maxGrowth is how much more memory page and server may use at the end than after a third of the time, in bytes.
	maxGrowth = 16 << 20
)

// TestPageStaysFastAndSmallUnderLoad runs for the duration in SOAK, or 15 seconds, with RATE events per second, or 5,000.
func TestPageStaysFastAndSmallUnderLoad(t *testing.T) {
	testkit.Long(t)
	length, err := time.ParseDuration(cmp.Or(os.Getenv("SOAK"), "15s"))
	if err != nil {
		t.Fatal(err)
	}
	perSecond, err := strconv.Atoi(cmp.Or(os.Getenv("RATE"), "5000"))
	if err != nil {
		t.Fatal(err)
	}
	s := newSystem(t)
	s.updateStream(t, jetstream.StreamConfig{MaxAge: 2 * time.Minute}) // so that an hour fits the disk
	b := openBrowser(t, s.address)
	b.await(timeout, shows("Events are being published"))
	if _, err := chromedp.Call(b.ctx, performance.Enable, performance.EnableParams{TimeDomain: performance.EnableTimeDomainThreadTicks}); err != nil {
		t.Fatal(err)
	}
	b.open("Map") // loads it

	ctx, stop := context.WithTimeout(t.Context(), length)
	defer stop()
	conn, written, begin := testkit.Connect(t, s.url), make(chan error, 1), time.Now()
	go func() { written <- flood(ctx, conn, perSecond) }()
	var took []time.Duration
	var page, server int64 // after a third of the time
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		took = append(took, b.switchTo(views[i%3]))
		if page == 0 && time.Since(begin) > length/3 {
			page, server = b.memory(), resident(t, s.console)
		}
		<-tick.C
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	rate := s.bridge.Metric(t, "outbox_rows_relayed_total") / time.Since(begin).Seconds()
	pageGrowth, serverGrowth := b.memory()-page, resident(t, s.console)-server
	slices.Sort(took)
	median := took[len(took)/2]
	t.Logf("%.0f events/s for %v; showing a view takes %v of CPU time, at most %v; the page has %d KiB and grew by %d KiB, the server has %d KiB and grew by %d KiB",
		rate, length, median, took[len(took)-1], (page+pageGrowth)>>10, pageGrowth>>10, (server+serverGrowth)>>10, serverGrowth>>10)
	if rate < float64(perSecond)/2 {
		t.Errorf("only %.0f events/s were published: the page was not tested", rate)
	}
	if median > maxViewTime {
		t.Errorf("showing a view takes %v of CPU time, want at most %v", median, maxViewTime)
	}
	if pageGrowth > maxGrowth || serverGrowth > maxGrowth {
		t.Error("the memory of page or server grows")
	}
}

// flood writes perSecond events a second until ctx ends.
func flood(ctx context.Context, conn *pgx.Conn, perSecond int) error {
	tick := time.NewTicker(time.Second / batches)
	defer tick.Stop()
	for {
		_, err := conn.Exec(ctx, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
			SELECT 'order', n, 'OrderPaid', jsonb_build_object('total', n) FROM generate_series(1, $1::int) n`, perSecond/batches)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// switchTo opens a view, and returns the time that the page's thread worked until it was shown. On a busy machine the reader waits longer.
func (b *browser) switchTo(view string) time.Duration {
	b.Helper()
	before := b.cpuTime()
	do(b, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`(async () => {
		location.hash = %q;
		do await new Promise((shown) => requestAnimationFrame(() => setTimeout(shown)));
		while (document.querySelector("main").ariaLabel !== %q);
	})()`, strings.ToLower(view), view), chromedp.EvalAwaitPromise))
	return b.cpuTime() - before
}

// cpuTime returns the CPU time of the page's thread.
func (b *browser) cpuTime() time.Duration {
	b.Helper()
	metrics, err := chromedp.Call(b.ctx, performance.GetMetrics, cdp.Empty{})
	if err != nil {
		b.Fatal(err)
	}
	for _, m := range metrics.Metrics {
		if m.Name == "TaskDuration" {
			return time.Duration(m.Value * float64(time.Second))
		}
	}
	b.Fatal("the browser does not report TaskDuration")
	return 0
}

// memory returns what the page's objects need in the overview, without garbage.
func (b *browser) memory() int64 {
	b.Helper()
	b.switchTo("Overview")
	if _, err := chromedp.Call(b.ctx, heapprofiler.CollectGarbage, cdp.Empty{}); err != nil {
		b.Fatal(err)
	}
	heap, err := chromedp.Call(b.ctx, runtime.GetHeapUsage, cdp.Empty{})
	if err != nil {
		b.Fatal(err)
	}
	return int64(heap.UsedSize)
}

// resident returns the memory of a process.
func resident(t testing.TB, p *testkit.Process) int64 {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	if err != nil {
		t.Fatal(err)
	}
	pages, err := strconv.ParseInt(strings.Fields(string(text))[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return pages * int64(os.Getpagesize())
}
