package proof_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// tenants is a source whose outboxes t1, t2 and so on come before the usual one. All share their stream and their subjects.
type tenants struct {
	*scene
	tables []string
}

// newTenants has so many outboxes, each with two old rows that are published.
func newTenants(t *testing.T, kind string, outboxes int) *tenants {
	s := &tenants{}
	var setup string
	var configured []string
	for i := 1; i <= outboxes; i++ {
		table := fmt.Sprint("t", i)
		if i == outboxes {
			table = "outbox"
		}
		s.tables = append(s.tables, table)
		setup += strings.ReplaceAll(plainTable, "outbox", table)
		configured = append(configured, fmt.Sprintf(outboxOf, table))
	}
	s.scene = newScene(t, kind, setup)
	s.outboxes = strings.Join(configured, ", ")
	config := s.stream().CachedInfo().Config
	config.MaxMsgs = -1
	_, err := s.js.UpdateStream(t.Context(), config)
	s.must(err)

	s.inEach(insertSQL("a b", old))
	s.runBridge()
	return s
}

// inEach runs SQL about the table outbox for each table.
func (s *tenants) inEach(sql string) {
	s.Helper()
	var all string
	for _, table := range s.tables {
		all += strings.ReplaceAll(sql, "outbox", table) + ";"
	}
	s.exec(all)
}

// connect returns the connections of a watcher.
func (s *tenants) connect(ctx context.Context) (*source.Source, *pgx.Conn, *publish.Conn) {
	s.Helper()
	src := s.source()
	sql, err := slot.ConnectSQL(ctx, src.Slot, "watcher")
	s.must(err)
	conn, err := src.DialNATS(ctx, publish.Hooks{})
	s.must(err)
	s.Cleanup(func() {
		source.CloseSQL(ctx, sql)
		conn.Close()
	})
	return src, sql, conn
}

// backlog is what a look of the slot monitor says about the rows that wait.
func (s *tenants) backlog(ctx context.Context) *slotmonitor.Backlog {
	s.Helper()
	src := s.source()
	o := slotmonitor.Options{
		Slot: src.Slot.Slot, Publication: src.Slot.Publication,
		Connect: func(ctx context.Context) (*pgx.Conn, error) { return slot.ConnectSQL(ctx, src.Slot, "monitor") },
	}
	for _, outbox := range src.Outboxes {
		o.Outboxes = append(o.Outboxes, outbox.Spec())
	}
	reports, err := slotmonitor.Once(ctx, o, 0)
	s.must(err)
	return reports[0].Backlog
}

// cost counts round trips to PostgreSQL, requests to NATS, and the messages of rows that NATS has sent.
type cost struct{ trips, requests, messages int64 }

// meter counts what passes through the scene's URL, and through the connections to NATS of its context.
type meter struct {
	trips, requests, messages atomic.Int64
	costs                     map[string]cost
}

type meteredConn struct {
	net.Conn
	meter *meter
}

func (c meteredConn) Write(p []byte) (int, error) {
	c.meter.requests.Add(int64(bytes.Count(p, []byte("PUB "))))
	return c.Conn.Write(p)
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.meter.messages.Add(int64(bytes.Count(p[:n], []byte(event.HeaderMsgID+": app/"))))
	return n, err
}

func (s *tenants) meter() *meter {
	m := &meter{costs: map[string]cost{}}
	proxy, through := testkit.ProxyURL(s.T, s.url)
	proxy.BeforeSending(func(data []byte) {
		if len(data) > 1 && data[1] == 0 { // the length of a message follows its type, so this is not the rest of a long statement
			m.trips.Add(1)
		}
	})
	s.url = through
	s.dialNATS = func(network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return meteredConn{conn, m}, err
	}
	return m
}

func (m *meter) measure(what string, do func()) {
	m.trips.Store(0)
	m.requests.Store(0)
	m.messages.Store(0)
	do()
	m.costs[what] = cost{m.trips.Load(), m.requests.Load(), m.messages.Load()}
}

// costs returns what the watchers and the commands cost, by name.
func (s *tenants) costs() map[string]cost {
	ctx, m := s.Context(), s.meter()
	rows := int64(2 * len(s.tables))
	src, sql, conn := s.connect(ctx)
	count := func() {
		counter := unsent.Counter{Source: src, Timeout: testkit.Patience(timeout), MayRecord: true}
		_, err := counter.Count(ctx, sql, conn)
		s.must(err)
	}
	m.measure("an idle count", count)

	if s.kind == withSlot {
		round := selfcheck.Round{Source: src, SQL: sql, NATS: conn, Tally: &tally.Tally{}, Waiting: func(string) error { return nil }}
		m.measure("the cut of a round", func() { round.Begin(ctx, nil) })
		if len(round.Failed) > 0 {
			s.Fatal(round.Failed)
		}
		s.exec("SELECT pg_logical_emit_message(true, 'test', '')") // so that the monitor has to count
		m.measure("the backlog", func() { s.backlog(ctx) })
		s.must((&unsent.Recorder{Source: src, NATS: conn, SQL: sql}).Doubt(ctx, slotlock.None, src.Outboxes))
	}

	m.measure("maintain", func() {
		maintainer := s.maintainer()
		maintainer.DryRun = true
		if advance := maintainer.Progress; advance != nil {
			// The first report is the wait for the slot. How often that is repeated depends on when the server flushes its WAL.
			var waiting string
			var trips int64
			maintainer.Progress = func(doing string, rows int64) {
				if doing != waiting {
					trips = m.trips.Load()
				}
				waiting = cmp.Or(waiting, doing)
				advance(doing, rows)
				m.trips.Store(trips)
			}
		}
		results, err := maintainer.Run(ctx)
		s.must(err)
		for _, r := range results {
			if r.Deleted != 2 {
				s.Errorf("maintain reports %+v", r)
			}
		}
	})
	m.measure("a count of unproven rows", count)
	m.measure("verify", func() {
		if found, _ := s.compare(ctx); len(found) != len(s.tables) {
			s.Errorf("verify has compared %v", found)
		}
	})

	s.must(s.stream().Purge(ctx))
	var r *recovery.Recovery
	m.measure("the plan", func() {
		var err error
		r, err = recovery.Read(ctx, s.config(), s.log(), recovery.Options{
			Timeout: testkit.Patience(timeout), Progress: func(missing.Progress) {}, OnDone: func(incident.Step, *recovery.Result) {}, OnPlan: func() {},
		})
		s.must(err)
	})
	defer r.Close()
	m.measure("recover", func() {
		if done, err := r.Apply(ctx); err != nil || done.Published != rows {
			s.Errorf("recover has done %+v: %v", done, err)
		}
	})
	return m.costs
}

// compare returns how many rows verify has found stored, by table, and the outboxes that it has left out.
func (s *tenants) compare(ctx context.Context) (stored map[string]int64, failed []string) {
	s.Helper()
	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	var failures verify.Failures
	r, err := v.Verify(ctx, repair.Verify, verify.Options{AsIs: true, Window: missing.Window{All: true}, Failures: &failures})
	s.must(err)
	s.must(r.Close())
	found := r.After

	stored = map[string]int64{}
	for i := range found.Tables {
		stored[found.Tables[i].Table] = found.Tables[i].Rows - found.Tables[i].Missing
	}
	for _, f := range failures.All {
		failed = append(failed, f.Table)
	}
	return stored, failed
}

func TestNoCostGrowsFasterThanTheNumberOfOutboxes(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const few, many = 2, 7
	// A bridge that is waited for is asked again and again, so the count of such requests depends on the clock.
	const unlimited = 1 << 30
	// each holds what one further outbox with two rows may add. Asking about all outboxes for each of them would add nine times as much.
	each := map[string]map[string]cost{
		withSlot: {
			"an idle count": {0, 2, 0}, "the cut of a round": {5, 2, 0}, "the backlog": {0, 0, 0}, "a count of unproven rows": {15, 7, 2},
			"maintain": {17, 7, 2}, "verify": {7, 7, 2}, "the plan": {9, 9, 0}, "recover": {unlimited, unlimited, 4},
		},
		polling: {
			"an idle count": {5, 1, 0}, "a count of unproven rows": {5, 1, 0},
			"maintain": {8, 0, 0}, "verify": {6, 6, 2}, "the plan": {8, 14, 0}, "recover": {unlimited, unlimited, 4},
		},
	}
	forBothKinds(t, func(t *testing.T, kind string) {
		small, large := newTenants(t, kind, few).costs(), newTenants(t, kind, many).costs()
		for what, most := range each[kind] {
			s, l := small[what], large[what]
			// The quotient is rounded down, because the proxy may see a long request in parts.
			added := cost{(l.trips - s.trips) / (many - few), (l.requests - s.requests) / (many - few), (l.messages - s.messages) / (many - few)}
			t.Logf("%s: each outbox adds %+v to %+v", what, added, s)
			if s.trips == 0 || added.trips > most.trips || added.requests > most.requests || added.messages > most.messages {
				t.Errorf("%s costs %+v for %d outboxes, and %+v for %d. Each may add %+v", what, s, few, l, many, most)
			}
		}
	})
}

// spoil drops t1, alters t2, hides t3 from the role that the scene uses from now on, and locks t4 and t5.
func (s *tenants) spoil() {
	s.exec(`CREATE ROLE limited LOGIN REPLICATION IN ROLE pg_monitor; GRANT ALL ON ALL TABLES IN SCHEMA public TO limited;
		DROP TABLE t1; ALTER TABLE t2 DROP status; REVOKE ALL ON t3 FROM limited`)
	if s.kind == withSlot {
		s.passOver()
	}
	_, err := testkit.Connect(s.T, s.url).Exec(s.Context(), "BEGIN; LOCK t4, t5")
	s.must(err)
}

func (s *tenants) asLimited(do func()) {
	admin := s.url
	s.url = strings.Replace(admin, "//postgres", "//limited", 1)
	defer func() { s.url = admin }()
	do()
}

func TestACommandGoesOnWithTheOutboxesThatItCanRead(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newTenants(t, kind, 6)
		s.spoil()
		ctx := t.Context()
		s.waits = pgsession.Waits{Lock: 100 * time.Millisecond, Answer: timeout}
		spoilt := "public.t1 public.t2 public.t3 public.t4 public.t5"

		s.asLimited(func() {
			if stored, failed := s.compare(ctx); fmt.Sprint(stored) != "map[public.outbox:2]" || strings.Join(failed, " ") != spoilt {
				t.Errorf("verify has found %v, and has left out %v", stored, failed)
			}
		})

		m := s.maintainer()
		s.asLimited(func() { m.Source = s.source() })
		_, err := m.Run(ctx)
		for table := range strings.FieldsSeq(strings.ReplaceAll(spoilt, "public.", "")) {
			if err == nil || !strings.Contains(err.Error(), table) {
				t.Errorf("maintain does not name %s: %v", table, err)
			}
		}
		s.wantRows("")
	})
}

func TestARepairLeavesTheGapOpenForAnOutboxThatItCannotRead(t *testing.T) {
	t.Parallel()
	s := newTenants(t, withSlot, 2)
	s.inEach(insertSQL("lost", young))
	s.passOver()
	s.must(s.records().Under(slotlock.None).RecordGap(t.Context(), &missing.Gap{Why: missing.NotCompared}))
	s.wantStoredInAnyOrder("a a b b")
	s.exec(`CREATE ROLE limited LOGIN REPLICATION IN ROLE pg_monitor; GRANT ALL ON outbox TO limited`)

	var failures verify.Failures
	s.asLimited(func() {
		v, err := verify.New(s.config(), s.log())
		s.must(err)
		defer v.Close()
		o := verify.Options{Window: missing.Window{All: true}, Timeout: testkit.Patience(timeout), Failures: &failures}
		repaired, err := v.Repair(t.Context(), repair.Chosen, verify.RepairOptions{Options: o, Late: event.LateRepair})
		s.must(err)
		s.must(repaired.Close())
	})
	if len(failures.All) != 1 || failures.All[0].Table != "public.t1" {
		t.Errorf("the repair has left out %v", failures.All)
	}
	s.wantStored("lost")
	s.wantGap(true)
}

func TestAWatcherGoesOnWithTheOutboxesThatItCanRead(t *testing.T) {
	t.Parallel()
	s := newTenants(t, withSlot, 6)
	s.inEach(insertSQL("lost", young))
	s.passOver()
	s.verify()
	s.spoil()
	s.insert("waiting", "now() - interval '1 day'")

	s.asLimited(func() {
		src, sql, conn := s.connect(t.Context())
		round := selfcheck.Round{Source: src, SQL: sql, NATS: conn, Tally: &tally.Tally{}}
		cp, err := conn.ReadCheckpoint(t.Context(), "app")
		s.must(err)
		round.Begin(t.Context(), cp)
		if failed := slices.Sorted(maps.Keys(round.Failed)); !slices.Equal(failed, []string{"public.t4", "public.t5"}) {
			t.Errorf("the cut has failed for %v", round.Failed)
		}

		counter := unsent.Counter{Source: src, Timeout: testkit.Patience(timeout)}
		found, err := counter.Count(t.Context(), sql, conn)
		var reasons []string
		for _, v := range counter.Verified {
			reasons = append(reasons, v.Reason)
		}
		want := []string{records.VerifyNoTable, records.VerifyNoTable, records.VerifyNoSelect, records.VerifyMissing, records.VerifyMissing, records.VerifyMissing}
		if !slices.Equal(reasons, want) {
			t.Errorf("verification shows %q", reasons)
		}
		last := found[len(found)-1]
		if err == nil || len(counter.Uncounted) != 5 || last.Table != "public.outbox" || last.Rows != 1 || last.Outdated {
			t.Errorf("the counter has found %+v, and has left out %q: %v", found, counter.Uncounted, err)
		}

		if b := s.backlog(t.Context()); b.Rows.Known() || !strings.HasPrefix(b.Why, "public.t1: ") {
			t.Errorf("the backlog is %+v", b)
		}
	})
}
