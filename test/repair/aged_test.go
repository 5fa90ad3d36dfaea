//go:build large

package repair_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// BenchmarkRecoverAGap drops the slot of an old outbox again and again, and lets each program in turn publish the rows of the outage.
func BenchmarkRecoverAGap(b *testing.B) {
	for _, rows := range []int{200_000, 2_000_000} {
		b.Run(fmt.Sprint(rows), func(b *testing.B) {
			s := newAged(b, rows)
			s.compete("kept", *gapRounds, s.dropSlot)
			s.expire()
			s.compete("expired", *gapRounds, s.dropSlot)
			s.compete("failover", 1, s.failOver)
		})
	}
}

var gapRounds = flag.Int("gap-rounds", 2, "how often BenchmarkRecoverAGap measures each program")

// aged is a source that has published and verified the rows of a year.
type aged struct {
	*env.System
	b       *testing.B
	rows    int
	state   storedState
	monitor string // the address of NATS' monitoring
}

const agedGap, agedRecent = 100, 4500

func newAged(b *testing.B, rows int) *aged {
	port, err := pgcluster.FreePort()
	if err != nil {
		b.Fatal(err)
	}
	s := &aged{b: b, rows: rows, monitor: fmt.Sprint("127.0.0.1:", port)}
	s.System = env.New(b, env.Options{
		Config:   env.Config + "slot: {verify_interval: 1s}\n",
		Setup:    "CREATE EXTENSION pg_stat_statements",
		Postgres: []testkit.PGOption{testkit.Conf("shared_preload_libraries", "pg_stat_statements")},
		NATS:     []testkit.NATSOption{testkit.NATSConf("http: " + s.monitor)},
	})
	s.state = stateOf(b, s.System)

	bridge := s.Start(b)
	bridge.WaitLog(b, time.Minute, "initial copy complete")
	const batch = 100_000
	for done := 0; done < rows; done += batch {
		s.insert(batch, fmt.Sprintf("now() - interval '8 days' - interval '1 year' * (%d - n) / %d", rows-done, rows))
	}
	s.AwaitAll(b, 10*time.Minute)
	s.insert(agedRecent, "now()")
	testkit.Exec(b, s.URL, "VACUUM ANALYZE outbox")
	s.settle(bridge)
	return s
}

func (s *aged) insert(n int, createdAt string) {
	testkit.Exec(s.b, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		SELECT 'order', n % 10000, 'e', jsonb_build_object('n', n), `+createdAt+` FROM generate_series(1, $1) n`, n)
}

// settle stops a bridge once it has verified every row.
func (s *aged) settle(bridge *testkit.Process) {
	s.state.awaitHistory(s.b, s.URL, true)
	env.Stop(s.b, bridge)
}

// expire limits the stream to about the recent messages.
func (s *aged) expire() {
	stream, err := s.JS.Stream(s.b.Context(), env.Stream)
	if err != nil {
		s.b.Fatal(err)
	}
	limited := stream.CachedInfo().Config
	limited.Discard, limited.MaxMsgs = jetstream.DiscardOld, agedRecent
	ctx, cancel := context.WithTimeout(s.b.Context(), 5*time.Minute)
	defer cancel()
	if _, err := s.JS.UpdateStream(ctx, limited); err != nil {
		s.b.Fatal(err)
	}
	s.settle(s.Start(s.b))
}

func (s *aged) dropSlot() { testkit.DropSlots(s.b, s.URL) }

// failOver goes on with a copy of the database, on a new timeline and without the slot.
func (s *aged) failOver() {
	s.dropSlot()
	s.PG.Backup(s.b)
	s.PG.Stop(s.b, testkit.Fast)
	s.PG.FailOver(s.b)
}

func (s *aged) compete(state string, rounds int, incident func()) {
	for range rounds {
		for _, rival := range []struct {
			name    string
			program *testkit.Program
		}{{"today", s.Program}, {"release", lastRelease(s.b)}} {
			incident()
			s.insert(agedGap, "now()")
			fmt.Printf("%7d %-8s %s: %s\n", s.rows, state, rival.name, s.recover(rival.program))
			s.settle(s.Start(s.b))
		}
	}
}

// recover runs the command, and describes its cost. It writes a new event as soon as the first row of the gap is stored.
func (s *aged) recover(program *testkit.Program) string {
	b := s.b
	before, start := stored(s.System), s.counters()
	p := program.Start(b, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})

	var flowing counters
	var memory, temporary int64
	wrote := false
	for tick := time.Tick(50 * time.Millisecond); p.Running(); <-tick {
		peak, _ := testkit.PeakMemoryOf(p.PID())
		memory, temporary = max(memory, peak), max(temporary, temporaryBytes(p.PID()))
		switch published := stored(s.System) - before; {
		case published > 0 && !wrote:
			s.insert(1, "now()")
			wrote = true
		case published > agedGap && flowing.at.IsZero():
			flowing = s.counters()
		}
	}
	end := s.counters()
	if code, published := p.Wait(b, time.Second), stored(s.System)-before; code != 0 || published != agedGap+1 {
		b.Fatalf("recover ended with %d, and published %d rows:\n%s", code, published, p.Log())
	}
	return fmt.Sprintf("until a new event %s; in all %s, %4.1f scans, %2d MiB of memory, %5.1f MiB in TMPDIR",
		flowing.since(start), end.since(start), float64(end.scanned-start.scanned)/float64(s.rows), memory>>20, float64(temporary)/(1<<20))
}

// counters holds what the servers have done up to a time. The benchmark's own requests are not among the messages.
type counters struct {
	at                         time.Time
	fetched, scanned, messages int64
}

func (c counters) since(start counters) string {
	return fmt.Sprintf("%5.1f s %7d rows %7d messages", c.at.Sub(start.at).Seconds(), c.fetched-start.fetched, c.messages-start.messages)
}

func (s *aged) counters() counters {
	c := counters{at: time.Now()}
	answer, err := http.Get("http://" + s.monitor + "/varz")
	if err != nil {
		s.b.Fatal(err)
	}
	defer answer.Body.Close()
	var server struct {
		Sent int64 `json:"out_msgs"`
	}
	if err := json.NewDecoder(answer.Body).Decode(&server); err != nil {
		s.b.Fatal(err)
	}
	c.messages = server.Sent - int64(s.JS.Conn().Stats().InMsgs)
	c.fetched = testkit.Value[int64](s.b, s.URL, "SELECT sum(rows)::bigint FROM pg_stat_statements")
	c.scanned = testkit.Value[int64](s.b, s.URL, "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'outbox'")
	return c
}

// temporaryBytes returns the size of the files in which a process compares.
func temporaryBytes(pid int) (size int64) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, file := range files {
		name, _ := os.Readlink(file)
		if info, err := os.Stat(file); err == nil && strings.Contains(name, "tidegate-compare-") {
			size += info.Size()
		}
	}
	return size
}
