package lookup_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const maxSilence = 200 * time.Millisecond

// newProxied returns a fixture that connects through a proxy. Its Lookup is connected, and soon checks a silent server.
func newProxied(t *testing.T) (*fixture, *testkit.Proxy) {
	t.Helper()
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(13.405 52.525)')")
	proxy, through := testkit.ProxyURL(t, f.url)
	f.lookup = open(t, through)
	f.lookup.SetSilence(maxSilence)
	f.batch(f.row("1", "1"))
	return f, proxy
}

func TestHalfOpenConnectionIsReplaced(t *testing.T) {
	f, proxy := newProxied(t)
	for range 2 {
		proxy.Swallow()
		proxy.Heal() // only for new connections
		row := f.row("1", "1")
		began := time.Now()
		f.batch(row)
		wantJSON(t, row.Feature, `{"type":"Point","coordinates":[13.405,52.525]}`)
		if took := time.Since(began); took < maxSilence {
			t.Errorf("the batch took only %s, so the connection was not half-open", took)
		}
	}
}

func TestSilentServerIsReportedAndRetried(t *testing.T) {
	testkit.RealClock(t, "the timeout of a silent server")
	f, proxy := newProxied(t)
	proxy.Swallow() // also for the connection that checks the server
	done := make(chan error, 1)
	row := f.row("1", "1")
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{row}) }()
	testkit.Eventually(t, patience, func() bool {
		wait, waiting := f.lookup.Waiting()
		return waiting && strings.Contains(wait.Why, "PostgreSQL does not respond")
	}, "the cause of the wait is reported")
	proxy.Refuse() // otherwise a connection attempt would last until its own timeout
	proxy.Heal()
	if err := <-done; err != nil || row.Feature.Status != geometry.StatusOK {
		t.Fatalf("%v, status %q", err, row.Feature.Status)
	}
}

// A slow statement on a working server keeps its connection, although the server is checked repeatedly.
func TestSlowStatementKeepsItsConnection(t *testing.T) {
	testkit.Long(t)
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (2, 1, 'SRID=4326;POINT(13.405 52.525)')")
	f.exec(insertComb)
	var log logBuffer
	l, err := lookup.New(f.url, "", nil, pgsession.Unlimited(), slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	f.lookup = l
	l.SetSilence(maxSilence)
	f.batch(f.row("2", "1"))
	const process = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tidegate lookup' ORDER BY backend_start LIMIT 1"
	before := testkit.Value[int](t, f.url, process)
	comb := f.row("1", "1")
	f.batch(comb)
	if asked := log.count("still executing the statement"); asked == 0 || comb.Feature.Status != geometry.StatusOK {
		t.Errorf("the server was checked %d times, status %q", asked, comb.Feature.Status)
	}
	if after := testkit.Value[int](t, f.url, process); after != before {
		t.Errorf("the server process is %d, want %d; the log:\n%s", after, before, &log.text)
	}
}

// logBuffer is a log that can be searched while it is written.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) count(what string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), what)
}
