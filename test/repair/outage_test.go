package repair_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// installation is a system that lives through an outage. The type of each event is its name.
type installation struct {
	*env.System
	outage
	t        *testing.T
	verifies bool
	stream   jetstream.Stream
	state    storedState
	open     *pgx.Conn // has the open transaction

	// written holds the events that have to be stored, and stored those that were, by aggregate.
	written  []string
	stored   map[string][]string
	readUpTo uint64

	code                int
	gapFirst, wasKilled bool
}

const outageStreamHolds = 100

func newInstallation(t *testing.T, o outage, verifyInterval string) *installation {
	setup := `CREATE TABLE events (id uuid DEFAULT gen_random_uuid(), seq bigserial, aggregate_type text DEFAULT 'order', aggregate_id text,
		event_type text, payload text, created_at timestamptz NOT NULL DEFAULT now())`
	if o.partitioned {
		setup += ` PARTITION BY LIST (aggregate_id);
			CREATE TABLE events_a PARTITION OF events FOR VALUES IN ('a0'); CREATE TABLE events_b PARTITION OF events DEFAULT`
	}
	options := env.Options{Setup: setup + "; CREATE INDEX ON events (seq)", Config: `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
outboxes: [{table: public.events}]
slot: {on_lost: replay, verify_interval: ` + verifyInterval + "}\n"}
	if o.incident == "lost" {
		options.Postgres = []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")}
	}

	s := &installation{System: env.New(t, options), outage: o, t: t, verifies: verifyInterval != "0s", stored: map[string][]string{}}
	s.stream = s.NATS.Stream(t, jetstream.StreamConfig{
		Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgs: outageStreamHolds, MaxMsgSize: 2000, Duplicates: 100 * time.Millisecond,
	})
	s.state = stateOf(t, s.System)
	return s
}

func (s *installation) exec(sql string) { testkit.Exec(s.t, s.URL, sql) }

// insertSQL returns the statement that writes n events of three aggregates, with a value in one more column.
func (s *installation) insertSQL(name string, n int, column, value string) string {
	var rows []string
	for i := range n {
		s.written = append(s.written, fmt.Sprint(name, i))
		rows = append(rows, fmt.Sprintf("('a%d', '%s%d', %s)", i%3, name, i, value))
	}
	return "INSERT INTO events (aggregate_id, event_type, " + column + ") VALUES " + strings.Join(rows, ", ")
}

func (s *installation) write(name string, n int) { s.exec(s.insertSQL(name, n, "payload", "''")) }

func (s *installation) writeTooLarge() {
	if s.parked {
		s.exec("INSERT INTO events (aggregate_id, event_type, payload) VALUES (gen_random_uuid(), 'large', repeat('x', 3000))")
	}
}

// work lets a bridge publish and verify old and recent rows, and then some that it may not verify any more.
func (s *installation) work() {
	t := s.t
	bridge := s.Start(t)
	bridge.WaitLog(t, time.Minute, "initial copy complete")
	s.exec(s.insertSQL("old", 20, "created_at", "now() - interval '3 days'"))
	s.writeTooLarge()
	if s.expired == "old" {
		s.AwaitConfirmed(t, time.Minute)
		s.expire()
	}
	s.write("recent", 9)
	s.state.awaitHistory(t, s.URL, s.verifies)

	if s.incident == "restore" {
		env.Stop(t, bridge)
		s.PG.Backup(t)
		bridge = s.Start(t)
	}
	if s.openTransaction {
		s.open = testkit.Connect(t, s.URL)
		s.inOpenTransaction("BEGIN; " + s.insertSQL("slow", 2, "payload", "''"))
	}
	if s.expired != "all" {
		s.write("last", 3)
		s.AwaitConfirmed(t, time.Minute)
	}
	env.Stop(t, bridge)
}

func (s *installation) inOpenTransaction(sql string) {
	if _, err := s.open.Exec(s.t.Context(), sql); err != nil {
		s.t.Fatal(err)
	}
}

func (s *installation) sufferOutage() {
	t := s.t
	if s.incident == "restore" {
		s.PG.Stop(t, testkit.Immediate)
		s.PG.FailOver(t)
		s.written = slices.DeleteFunc(s.written, func(name string) bool { return strings.HasPrefix(name, "slow") })
	} else if s.openTransaction {
		s.inOpenTransaction("COMMIT")
	}

	s.write("gap", 4)
	s.writeTooLarge()
	switch s.oddity {
	case "updated":
		s.exec("UPDATE events SET payload = 'seen' WHERE event_type = 'recent4'")
	case "renumbered":
		s.exec("UPDATE events SET seq = DEFAULT WHERE event_type = 'recent4'")
	case "redated":
		s.exec("UPDATE events SET created_at = now() WHERE event_type = 'recent4'")
	case "rewritten":
		s.exec("UPDATE events SET payload = payload")
	case "backdated":
		s.exec(s.insertSQL("backdated", 1, "created_at", "now() - interval '3 years'"))
	case "low":
		s.exec(s.insertSQL("low", 1, "seq", "-5"))
	}
	if s.expired == "all" {
		s.expire()
		s.expire() // also the first message after the cut
	}

	switch s.incident {
	case "lost":
		s.LoseSlot(t)
	case "failover":
		standby := s.AddStandby(t)
		standby.Stop(t, testkit.Fast)
		s.FailOver(t, standby, testkit.Fast)
	default:
		testkit.DropSlots(t, s.URL)
	}
	s.write("late", 4)
}

// comeBack runs the command, and writes new events as soon as the gap is published.
func (s *installation) comeBack() {
	t := s.t
	call := testkit.Call{Args: strings.Fields(s.command + " --log-level info"), Config: s.Config}
	p := s.Program.Start(t, call)
	p.WaitLog(t, commandTimeout, "initial copy complete")
	s.gapFirst = !strings.Contains(p.Log(), "comparing all rows")
	kills := s.killed && s.gapFirst
	if kills {
		p.Kill(t)
		s.wasKilled = s.hasGap()
		s.expire()
		testkit.Eventually(t, time.Minute, func() bool { return inprocess.Slots(t, s.URL, "active") == 0 }, "the slot is free")
	}
	s.write("new", 3)
	if s.wasKilled {
		p = s.Program.Start(t, call)
	}
	if s.wasKilled || !kills { // otherwise the command was done before the kill
		s.awaitEnd(p)
	}

	bridge := s.Start(t)
	s.AwaitConfirmed(t, time.Minute)
	if s.hasGap() != (s.code != 0) {
		t.Errorf("after exit code %d, a gap is open: %t", s.code, s.hasGap())
	}
	if s.code != 0 { // doubtful rows need an operator
		run(t, s.System, 0, "recover", "--yes")
	}
	env.Stop(t, bridge)
}

// awaitEnd sets the exit code. For a bridge, that is 3 if it leaves the gap open.
func (s *installation) awaitEnd(p *testkit.Process) {
	if s.command == "replay" || s.command == "recover --yes" {
		s.code = p.Wait(s.t, commandTimeout)
		return
	}
	if s.gapFirst {
		p.WaitLog(s.t, commandTimeout, "the replay is complete")
	}
	env.Stop(s.t, p)
	if s.hasGap() {
		s.code = 3
	}
}

func (s *installation) hasGap() bool {
	gap, err := s.state.ReadGap(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return gap != nil
}

func (s *installation) readStream() {
	for last := stored(s.System); s.readUpTo < last; s.readUpTo++ {
		m, err := s.stream.GetMsg(s.t.Context(), s.readUpTo+1)
		if err != nil {
			s.t.Fatal(err)
		}
		s.stored[m.Subject] = append(s.stored[m.Subject], m.Header.Get(event.HeaderEventType))
	}
}

// expire lets messages of others push ours out of the stream.
func (s *installation) expire() {
	s.readStream()
	for range outageStreamHolds {
		if _, err := s.JS.Publish(s.t.Context(), "outbox.of.another", nil); err != nil {
			s.t.Fatal(err)
		}
		s.readUpTo++
	}
}

// storedState reads what a source with one outbox keeps in NATS.
type storedState struct {
	records.Store
	conn  *publish.Conn
	table string
}

func stateOf(t testing.TB, s *env.System) storedState {
	cfg, _, err := config.Load(config.Options{Text: s.Config, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := src.DialNATS(t.Context(), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return storedState{records.Of(src, conn), conn, src.Outboxes[0].Table.Name}
}

// awaitHistory waits until all present rows are behind the checkpoint's horizon and, if the bridge verifies, behind both cuts.
func (s storedState) awaitHistory(t testing.TB, url string, verifies bool) {
	newest := testkit.Value[uint64](t, url, "SELECT pg_current_xact_id()::text::bigint")
	testkit.Eventually(t, 5*time.Minute, func() bool {
		cp, err := s.conn.ReadCheckpoint(t.Context(), env.Source)
		if err != nil || history.HorizonOf(cp).XID <= newest {
			testkit.Exec(t, url, "SELECT pg_logical_emit_message(true, 'test', '')") // an idle bridge does not move its horizon
			return false
		}
		v, err := s.ReadVerified(t.Context(), s.table)
		return !verifies || err == nil && v.Earlier.XID > newest && v.Earlier.Seq == v.Last.Seq
	}, "the bridge has dealt with every row")
}
