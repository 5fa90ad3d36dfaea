package tablecopy_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	lifeConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
`
	lifeOutbox = "outboxes: [{table: public.outbox, kind: event}]\n"
	lifePiers  = "tables:\n- {table: public.piers, columns: [name]}\n"
	lifeBoth   = lifePiers + "- {table: public.buoys, columns: [name]}\n"
	makePiers  = "CREATE TABLE piers (id int PRIMARY KEY, name text);"
)

// tableLife is a source with an outbox and two plain tables. It has a cluster of its own, because it uses the default slot.
type tableLife struct {
	inprocess.System
	t       *testing.T
	natsURL string
	relay   *service.Service
	replay  *oldrows.ReplayOptions
}

func newTableLife(t *testing.T) *tableLife {
	t.Helper()
	nats := testkit.NATS(t)
	s := &tableLife{t: t, natsURL: nats.URL()}
	s.URL, s.JS = testkit.Postgres(t).PlainDatabase(t), nats.JetStream(t)
	s.exec(inprocess.OutboxTable + ";" + makePiers + "CREATE TABLE buoys (LIKE piers INCLUDING ALL)")
	return s
}

func (s *tableLife) exec(sql string) {
	s.t.Helper()
	testkit.Exec(s.t, s.URL, sql)
}

func (s *tableLife) config(text string) *config.Config {
	return inprocess.Load(s.t, lifeConfig+text, map[string]string{"PG": s.URL, "NATS": s.natsURL})
}

// run starts a bridge, and waits until it streams. stop requires a clean end.
func (s *tableLife) run(text string) (stop func()) {
	s.t.Helper()
	b, err := service.New(s.config(text), slog.New(slog.NewTextHandler(s.t.Output(), nil)))
	if err != nil {
		s.t.Fatal(err)
	}
	if s.replay != nil {
		b.SetReplay(s.replay)
	}
	ctx, cancel := context.WithCancel(context.Background())
	running := &inprocess.Bridge{Cancel: cancel, Done: make(chan error, 1)}
	go func() { running.Done <- b.Relay.RunSessions(ctx) }()
	s.relay, stop = b, func() {
		if err := running.End(s.t); err != nil {
			s.t.Fatal(err)
		}
	}
	s.t.Cleanup(stop)
	testkit.Eventually(s.t, time.Minute, func() bool { return b.Status().Bridge.Role == "active" && s.isSetUp() || running.Ended() }, "the bridge streams")
	return stop
}

// isSetUp reports whether the first start is complete. One that is stopped earlier begins again, with a new slot.
func (s *tableLife) isSetUp() bool {
	e, err := s.checkpoints().Get(s.t.Context(), "app")
	return err == nil && !strings.Contains(string(e.Value()), `"phase"`)
}

// events returns type and key of the messages under a subject.
func (s *tableLife) events(subject string) string {
	var all []string
	for _, m := range inprocess.Stored(s.t, s.JS, subject) {
		all = append(all, strings.TrimSuffix(m.Headers().Get(event.HeaderEventType)+" "+m.Headers().Get(event.HeaderAggregateID), " $all"))
	}
	return strings.Join(all, ", ")
}

// await waits until the messages of a table end with want.
func (s *tableLife) await(table, want string) {
	s.t.Helper()
	got := ""
	defer func() {
		if s.t.Failed() {
			s.t.Logf("%s: %s", table, got)
		}
	}()
	testkit.Eventually(s.t, time.Minute, func() bool {
		got = s.events("table." + table + ".>")
		return strings.HasSuffix(got, want)
	}, "%s ends with %s", table, want)
}

func (s *tableLife) awaitDegraded(want string) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() bool { return strings.Contains(fmt.Sprint(s.relay.Status().Bridge.Degraded), want) }, "degraded: %s", want)
}

func (s *tableLife) checkpoints() jetstream.KeyValue {
	kv, err := s.JS.KeyValue(s.t.Context(), publish.Bucket)
	if err != nil {
		s.t.Fatal(err)
	}
	return kv
}

func (s *tableLife) awaitCheckpoint(want string) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() bool {
		e, err := s.checkpoints().Get(s.t.Context(), "app")
		return err == nil && strings.Contains(string(e.Value()), want)
	}, "the checkpoint has %s", want)
}

func (s *tableLife) dropSlot() {
	testkit.Eventually(s.t, time.Minute, func() bool { return inprocess.Slots(s.t, s.URL, "active") == 0 }, "the slot is free")
	s.exec("SELECT pg_drop_replication_slot('tidegate')")
}

const copyOfOne = "snapshot_begin, existing 1, snapshot_end"

func TestTablesDoNotDisplaceTheDefaultOutbox(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.run("")()
	if err := inprocess.Start(t, s.config(lifePiers)).Wait(t, time.Minute); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "outboxes: []") {
		t.Fatalf("ended with %v, hint %q", err, exitcode.Hint(err))
	}
	s.run("outboxes: []\n" + lifePiers)
	s.await("piers", "snapshot_end")
}

func TestTableLifeBeginsOnlyIfEveryTableIsFitAndDecided(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	refused := func(code int, hint string) {
		if err := inprocess.Start(t, s.config(lifeBoth)).Wait(t, time.Minute); exitcode.Code(err) != code || !strings.Contains(exitcode.Hint(err), hint) {
			t.Errorf("ended with %v, hint %q", err, exitcode.Hint(err))
		}
	}
	refused(exitcode.Usage, "slot.snapshot")
	s.exec("ALTER TABLE buoys REPLICA IDENTITY NOTHING")
	fix := "REPLICA IDENTITY FULL"
	if testkit.Value[bool](t, s.URL, "SELECT current_setting('server_version_num')::int >= 180000") {
		fix = "makes the key the replica identity"
	}
	refused(exitcode.Postgres, fix)
	if n := testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_publication") + inprocess.Slots(t, s.URL, "true"); n != 0 {
		t.Errorf("%d publications and slots were created", n)
	}
}

func TestTableLifeKeepsPositionsWhenTheTableIsRemoved(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]string{
		"own publications": "SELECT",
		"for all tables":   "CREATE PUBLICATION tidegate FOR ALL TABLES; CREATE PUBLICATION tidegate_tables FOR ALL TABLES",
	} {
		t.Run(name, func(t *testing.T) {
			if prepare != "SELECT" {
				testkit.Long(t)
			}
			const tx = "INSERT INTO piers VALUES (1, 'a'); UPDATE piers SET name = 'b'; DELETE FROM piers; TRUNCATE piers, buoys;" + inprocess.InsertRow
			s := newTableLife(t)
			s.exec(prepare)
			stop := s.run(lifeOutbox + lifePiers)
			s.exec(tx)
			s.await("piers", "created 1, changed 1, removed 1, truncated")
			s.awaitCheckpoint(`"version":3`)
			stop()
			s.exec(tx)
			s.run(lifeOutbox)
			s.awaitCheckpoint(`"version":2`)
			rows := inprocess.Stored(t, s.JS, "outbox.>")
			for _, m := range rows {
				if at := m.Headers().Get(event.HeaderPosition); !strings.HasSuffix(at, "00000005") {
					t.Errorf("position %s, want index 5", at)
				}
			}
			if n := inprocess.Messages(t, s.JS, "OUTBOX"); len(rows) != 2 || n != 6 {
				t.Errorf("%d outbox rows among %d messages", len(rows), n)
			}
		})
	}
}

func TestTableLifeWaitsForTransactionsThatAreOlderThanItsPublication(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.run(lifeOutbox + "slot: {snapshot: skip}")()
	for _, added := range [][2]string{{"piers", lifePiers}, {"buoys", lifeBoth}} {
		t.Run(added[0], func(t *testing.T) {
			if s.t = t; added[0] == "buoys" {
				testkit.Long(t)
			}
			commit := inprocess.OpenTransaction(t, s.URL, "INSERT INTO "+added[0]+" VALUES (1, 'a')")
			s.run(lifeOutbox + added[1])
			s.awaitDegraded("open transactions have ended: pid")
			commit()
			s.await(added[0], copyOfOne)
			s.exec("DELETE FROM " + added[0])
			s.await(added[0], "removed 1")
			s.awaitDegraded("[]")
		})
	}
}

func TestTableLifeGoesOnAfterDrift(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const partitioned = `DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text) PARTITION BY LIST (id);
		CREATE TABLE p1 PARTITION OF piers FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF piers DEFAULT`
	const drop, add = "ALTER PUBLICATION tidegate_tables DROP TABLE piers;", "ALTER PUBLICATION tidegate_tables ADD TABLE piers;"
	for name, c := range map[string]struct{ prepare, drift, report, fix string }{
		"recreated":           {"", "DROP TABLE piers", "does not exist", makePiers + "INSERT INTO piers VALUES (1, 'b')"},
		"renamed":             {"", "ALTER TABLE piers RENAME TO quays", "does not exist", "ALTER TABLE quays RENAME TO piers"},
		"unpublished":         {"", drop, "ADD TABLE", add},
		"column dropped":      {"", "ALTER TABLE piers DROP name", "no column name", "ALTER TABLE piers ADD name text"},
		"briefly unpublished": {drift: drop + "UPDATE piers SET name = 'b';" + add},
		"key briefly renamed": {drift: "ALTER TABLE piers RENAME id TO n; UPDATE piers SET name = 'b'; ALTER TABLE piers RENAME n TO id"},
		"rewritten":           {drift: "ALTER TABLE piers ALTER name TYPE text USING upper(name)"},
		"partition truncated": {prepare: partitioned, drift: "INSERT INTO piers VALUES (2, 'a'); TRUNCATE p2"},
		"briefly detached": {
			prepare: partitioned,
			drift:   "ALTER TABLE piers DETACH PARTITION p1; UPDATE p1 SET name = 'b'; ALTER TABLE piers ATTACH PARTITION p1 FOR VALUES IN (1)",
		},
		"enum value renamed": {
			prepare: "CREATE TYPE label AS ENUM ('a'); ALTER TABLE piers ALTER name TYPE label USING name::label",
			drift:   "ALTER TYPE label RENAME VALUE 'a' TO 'b'",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTableLife(t)
			s.exec(c.prepare)
			s.run(lifeBoth)
			s.exec("INSERT INTO piers VALUES (1, 'a')")
			s.await("piers", "created 1")
			s.exec(c.drift)
			s.awaitDegraded(c.report)
			s.exec("VACUUM FULL buoys")
			s.exec("INSERT INTO buoys VALUES (1, 'a')")
			s.WaitConfirmed(t)
			s.exec(c.fix)
			s.await("piers", copyOfOne)
			s.exec("DELETE FROM piers")
			s.await("piers", "removed 1")
			s.awaitDegraded("[]")
			if got := s.events("table.buoys.>"); got != "created 1" {
				t.Errorf("the other table has %s", got)
			}
		})
	}
}

// Only the stream shows a partition that was created and dropped between two reads of the catalog.
func TestTableIsCopiedOnlyAfterChangesOfAnUnknownPartition(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.exec(`DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text) PARTITION BY LIST (id);
		CREATE TABLE p1 PARTITION OF piers FOR VALUES IN (1)`)
	stop := s.run(lifeOutbox + lifeBoth)
	s.exec("TRUNCATE buoys;" + inprocess.InsertRow + "; INSERT INTO piers VALUES (1, 'a'); INSERT INTO buoys VALUES (1, 'a')")
	s.await("piers", "created 1")
	s.WaitConfirmed(t)
	stop()
	s.exec("CREATE TABLE p2 PARTITION OF piers DEFAULT; INSERT INTO piers VALUES (2, 'a'); DROP TABLE p2")
	s.run(lifeOutbox + lifeBoth)
	s.await("piers", "created 1, created 2, "+copyOfOne)
	if got := s.events("table.buoys.>"); got != "truncated, created 1" {
		t.Errorf("the other table has %s", got)
	}
}

// The rest of a half-published transaction arrives without the changes of tables, and so at other positions.
func TestTableLifeSurvivesADroppedPublication(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const rows = 20000
	s := newTableLife(t)
	stop := s.run(lifeOutbox + lifePiers + "publish: {max_in_flight: 4}")
	s.exec(fmt.Sprintf(`INSERT INTO piers SELECT generate_series(1, 500); INSERT INTO outbox (aggregate_type, aggregate_id, event_type)
		SELECT 'order', i %% 100, 'placed' FROM generate_series(1, %d) i`, rows))
	testkit.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, s.JS, "OUTBOX") > 1000 }, "some rows are stored")
	stop()
	s.exec("DROP PUBLICATION tidegate_tables")
	s.exec("DELETE FROM piers WHERE id > 1")
	s.run(lifeOutbox + lifePiers)
	s.await("piers", copyOfOne)
	ids, all := map[string]bool{}, inprocess.Stored(t, s.JS, "outbox.>")
	for _, m := range all {
		ids[m.Headers().Get(event.HeaderID)] = true
	}
	if len(ids) != rows || len(all) != rows {
		t.Errorf("%d messages with %d ids, want %d", len(all), len(ids), rows)
	}
}

func TestTableLifeIsCopiedAfterALoss(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, lose := range map[string]func(*tableLife) error{
		"slot": func(s *tableLife) error {
			s.dropSlot()
			s.replay = &oldrows.ReplayOptions{Follow: true}
			return nil
		},
		"stream":     func(s *tableLife) error { return s.JS.DeleteStream(s.t.Context(), "OUTBOX") },
		"checkpoint": func(s *tableLife) error { return s.checkpoints().Purge(s.t.Context(), "app") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newTableLife(t)
			stop := s.run(lifePiers)
			s.exec("INSERT INTO piers VALUES (1, 'a')")
			s.await("piers", "created 1")
			s.WaitConfirmed(t)
			stop()
			if err := lose(s); err != nil {
				t.Fatal(err)
			}
			if s.replay == nil {
				inprocess.AcceptAll(t, s.config(lifePiers), "public.piers")
			}
			s.run(lifePiers)
			s.await("piers", copyOfOne)
		})
	}
}

func TestTableLifeContinuesOnAStandbyWithoutADroppedTable(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newTableLife(t)
	if _, err := s.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"geo.>"}}); err != nil {
		t.Fatal(err)
	}
	stop := s.run(lifeBoth)
	standby := inprocess.Start(t, s.config(lifeBoth))
	s.exec("INSERT INTO buoys VALUES (1, 'a')")
	s.await("buoys", "created 1")
	s.exec("DROP TABLE piers")
	stop()
	s.exec("DELETE FROM buoys")
	s.await("buoys", "created 1, removed 1")
	s.exec(makePiers + "INSERT INTO piers VALUES (1, 'a')")
	s.await("piers", copyOfOne)
	if err := standby.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestTableLifeIsLeftOutOfVerifyAndReplay(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		text string
		args []string
	}{
		"verify":                {lifeOutbox + lifePiers, []string{"verify", "--all"}},
		"replay without outbox": {lifePiers, []string{"replay", "--missing"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTableLife(t)
			stop := s.run(c.text)
			s.exec("INSERT INTO piers VALUES (1, 'a')")
			s.await("piers", "created 1")
			if c.args[0] == "replay" {
				stop()
				s.dropSlot()
			}
			text := testkit.ConfigText(t, lifeConfig+c.text, map[string]string{"PG": s.URL, "NATS": s.natsURL})
			if code, got := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: c.args, Config: text}); code != 0 || !strings.Contains(got, "left out: public.piers") {
				t.Fatalf("exit %d: %s", code, got)
			}
			if c.args[0] == "replay" {
				s.run(c.text)
				s.await("piers", "created 1, "+copyOfOne)
			}
		})
	}
}
