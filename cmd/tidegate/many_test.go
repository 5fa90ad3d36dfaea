package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// tenants is a database with the outboxes t00.outbox, t01.outbox and so on, which have a row each. No bridge runs.
type tenants struct {
	*testing.T
	kind, url string
	// servers is the part of the configuration that leads through the counting proxies.
	servers         string
	trips, requests atomic.Int64
}

func newTenants(t *testing.T, kind string, count int) *tenants {
	s := &tenants{T: t, kind: kind, url: testkit.Postgres(t).PlainDatabase(t)} // on a shared server, the slot would wait for other tests
	var create, fill string
	for i := range count {
		create += fmt.Sprintf(`CREATE SCHEMA t%02d; CREATE TABLE t%02[1]d.outbox (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text,
			event_type text, payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);`, i)
		fill += fmt.Sprintf("INSERT INTO t%02d.outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e');", i)
	}
	testkit.Exec(t, s.url, create+"CREATE PUBLICATION tidegate FOR ALL TABLES WITH (publish = 'insert')")

	slot := strings.ToLower(strings.ReplaceAll(t.Name(), "/", "_"))
	if kind == "wal" {
		testkit.Exec(t, s.url, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", slot)
	}
	testkit.Exec(t, s.url, fill)

	postgres, postgresURL := testkit.ProxyURL(t, s.url)
	postgres.BeforeSending(func(data []byte) {
		const sync = "S\x00\x00\x00\x04"
		isProbe := bytes.Contains(data, []byte("wanted.locktype")) // their number depends on the machine's load
		if !isProbe && (bytes.HasPrefix(data, []byte("Q\x00")) || bytes.HasSuffix(data, []byte(sync))) {
			s.trips.Add(1)
		}
	})
	nats, natsURL := testkit.ProxyURL(t, testkit.NATS(t).URL())
	nats.BeforeSending(func(data []byte) { s.requests.Add(int64(bytes.Count(data, []byte("PUB $JS.API.")))) })

	s.servers = fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q}\nhttp: {listen: '127.0.0.1:1'}\nslot: {name: %s}\n", postgresURL, natsURL, slot)
	return s
}

// run runs a command for the first outboxes.
func (s *tenants) run(outboxes int, args ...string) (output string, code int) {
	s.Helper()
	text := s.servers + "source: {name: app, kind: " + s.kind + "}\noutboxes:"
	for i := range outboxes {
		text += fmt.Sprintf("\n- {table: t%02d.outbox, subject: 'tenant.t%02[1]d.{aggregate_id}'}", i)
	}
	file := filepath.Join(s.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}

	s.trips.Store(0)
	s.requests.Store(0)
	return runCommand(append(args, "--config", file)...)
}

func TestEachOutboxCostsTheSame(t *testing.T) {
	t.Parallel()
	// The most round trips, requests and bytes of output for a further outbox.
	for kind, budgets := range map[string]map[string][3]int{
		"wal":  {"doctor": {32, 6, 100}, "status": {18, 2, 100}},
		"poll": {"doctor": {39, 8, 1200}, "status": {11, 2, 100}},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const few, more = 2, 12
			s := newTenants(t, kind, more)
			for command, budget := range budgets {
				cost := func(outboxes int) [3]int {
					output, _ := s.run(outboxes, command)
					return [3]int{int(s.trips.Load()), int(s.requests.Load()), len(output)}
				}
				small, large := cost(few), cost(more)
				for i, unit := range []string{"round trips", "requests", "bytes"} {
					if each := (large[i] - small[i]) / (more - few); each > budget[i] || small[0] == 0 {
						t.Errorf("%s: %d %s for %d outboxes, and %d for %d: %d each, want at most %d", command, small[i], unit, few, large[i], more, each, budget[i])
					}
				}
			}
		})
	}
}

func TestStatusNamesLockedOutboxesAndCountsTheOthers(t *testing.T) {
	t.Parallel()
	for kind, want := range map[string]struct{ code, locks int }{
		"wal":  {exitcode.OK, 2},
		"poll": {exitcode.Found, 3}, // it also writes
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newTenants(t, kind, 5)
			holder := testkit.Connect(t, s.url)
			if _, err := holder.Exec(t.Context(), "BEGIN; LOCK t00.outbox; REINDEX INDEX t02.outbox_pkey; LOCK t03.outbox IN SHARE MODE"); err != nil {
				t.Fatal(err)
			}

			output, code := s.run(5, "status", "--json")
			var got struct {
				Locks   pgsession.TableLocks
				Backlog struct{ Rows int }
				Slot    struct{ Backlog struct{ Rows int } }
			}
			if err := json.NewDecoder(strings.NewReader(output[max(strings.Index(output, "{"), 0):])).Decode(&got); err != nil {
				t.Fatalf("%v: %s", err, output)
			}
			if code != want.code || len(got.Locks) != want.locks || got.Backlog.Rows+got.Slot.Backlog.Rows != 3 {
				t.Errorf("exit code %d: %s", code, output)
			}
			for table, locked := range map[string]string{"t00.outbox": "t00.outbox", "t02.outbox": "t02.outbox_pkey"} {
				if lock, _ := got.Locks.OnReads(table); !strings.HasPrefix(lock.Text, fmt.Sprintf("%s is locked by pid %d ", locked, holder.PgConn().PID())) {
					t.Errorf("the lock on %s is %+v", table, lock)
				}
			}
		})
	}
}
