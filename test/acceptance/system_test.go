// Package acceptance_test runs the built program as its users do, with a real PostgreSQL and a real nats-server, and with
// wrong input too. Afterwards the outbox table is compared with the whole stream, without deduplication. The program has only the
// permissions that `tidegate init` prints, unless a test grants others.
package acceptance_test

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	env "github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// system is a database, a NATS server, and the bridge between them.
type system struct {
	pg     *testkit.PG
	url    string
	nats   *testkit.NATSServer
	js     jetstream.JetStream
	bin    *testkit.Program
	role   *leastprivilege.Role // the bridge's PostgreSQL role
	config string
}

const configText = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
`

const outboxTable = `CREATE TABLE outbox (
	id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
	seq bigint GENERATED ALWAYS AS IDENTITY (CACHE 1),
	aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb,
	created_at timestamptz NOT NULL DEFAULT now())`

func contains(text, part string) bool { return strings.Contains(text, part) }

// newSystem starts its own cluster and NATS server, and creates the outbox. The duplicate window is 2 s: longer outages test how
// the bridge recognises stored rows, not how NATS does.
func newSystem(t *testing.T, bin *testkit.Program, options ...testkit.PGOption) *system {
	t.Helper()
	s := &system{pg: testkit.Postgres(t, options...), nats: testkit.NATS(t, leastprivilege.NATS(t, configText)), bin: bin}
	s.url = s.pg.PlainDatabase(t)
	s.js = s.nats.JetStream(t)
	testkit.Exec(t, s.url, outboxTable)
	s.createRole(t, configText)
	return s
}

// createRole creates the bridge's role with its permissions on both servers, and the configuration. The tables must exist.
func (s *system) createRole(t *testing.T, template string) {
	t.Helper()
	s.role = leastprivilege.New(t, s.pg, s.url)
	s.role.Watch(t, s.nats)
	s.config = testkit.ConfigText(t, template, map[string]string{"PG": s.role.URL, "Slot": s.slot(t), "NATS": s.nats.BridgeURL()})
	s.grant(t, nil)
}

// grant grants the permissions again, after tables were recreated or others were configured.
func (s *system) grant(t *testing.T, c change) {
	t.Helper()
	s.role.Grant(t, s.config, c)
}

// launch runs the bridge with a changed configuration, and with the NATS permissions that this one needs.
func (s *system) launch(t *testing.T, c change) *testkit.Process {
	t.Helper()
	leastprivilege.Permit(t, s.config, c, s.nats)
	return s.bin.Start(t, testkit.Call{Args: []string{"run"}, Config: s.config, Env: c})
}

// start runs the bridge and waits until it streams.
func (s *system) start(t *testing.T) *testkit.Process {
	t.Helper()
	p := s.launch(t, nil)
	p.WaitLog(t, 30*time.Second, `"msg":"streaming"`)
	return p
}

// stop shuts the bridge down cleanly.
func stop(t *testing.T, p *testkit.Process) {
	t.Helper()
	p.Signal(t, syscall.SIGTERM)
	if code := p.Wait(t, 20*time.Second); code != 0 {
		t.Fatalf("the bridge ended with %d", code)
	}
}

// awaitParked waits until n rows are parked or wait behind a parked row, and returns them.
func (s *system) awaitParked(t *testing.T, n int) (rows []*parking.Row) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool {
		rows = slices.DeleteFunc(env.Parked(t, s.nats.URL(), "app"), func(r *parking.Row) bool { return !r.State.Unresolved() })
		return len(rows) == n
	}, "%d rows are parked", n)
	return rows
}

func (s *system) rows(t *testing.T) int {
	t.Helper()
	return testkit.Value[int](t, s.url, "SELECT count(*)::int FROM outbox")
}

// messages returns how many messages the stream has ever stored: its last sequence.
func (s *system) messages(t *testing.T) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	st, err := s.js.Stream(ctx, "OUTBOX")
	if err != nil {
		return 0
	}
	return st.CachedInfo().State.LastSeq
}

// awaitStored waits until every committed row is stored.
func (s *system) awaitStored(t *testing.T, timeout time.Duration) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool { return s.messages(t) >= uint64(s.rows(t)) },
		"every row is stored (at first %d rows, %d messages)", s.rows(t), s.messages(t))
}

// wantClean compares table and stream: nothing may be missing, extra, duplicated or out of order.
func (s *system) wantClean(t *testing.T) {
	t.Helper()
	report := s.compare(t)
	t.Log(report)
	if report.Committed == 0 {
		t.Fatal("nothing was committed: the test proved nothing")
	}
	if !report.Clean() {
		t.Fatal("stream and committed rows differ")
	}
}

func (s *system) compare(t *testing.T) *audit.Report {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	report, err := audit.Compare(ctx, testkit.Connect(t, s.url), s.js, "OUTBOX", audit.Outbox("app"))
	if err != nil {
		t.Fatal(err)
	}
	return report
}
