package start_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// The creation of a slot waits for every open transaction. Their rows are older than the slot, and no earlier count includes them.
func TestRowsCommittedDuringSlotCreationAreNotLost(t *testing.T) {
	for _, snapshot := range []string{`""`, "publish"} {
		t.Run(snapshot, func(t *testing.T) {
			pg := testkit.SharedPostgres(t)
			url := pg.PlainDatabase(t)
			nats := inprocess.LeastPrivilegeNATS(t)
			testkit.Exec(t, url, inprocess.OutboxTable)
			ctx := context.Background()
			cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config+"slot: {snapshot: "+snapshot+"}\n")
			tx, err := testkit.Connect(t, url).Begin(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := tx.Exec(ctx, inprocess.InsertRow); err != nil {
				t.Fatal(err)
			}
			b := inprocess.Start(t, cfg)
			testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "confirmed_flush_lsn IS NULL") == 1 }, "the slot is being created")
			if err := tx.Commit(ctx); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
			testkit.Exec(t, url, inprocess.InsertRow)
			js := nats.JetStream(t)
			testkit.Eventually(t, 10*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 2 }, "both rows are stored")
			if err := b.End(t); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Debezium's table has no column with the creation time, so its new rows cannot be counted. Some of them may still be missing.
func TestSlotLostErrorNamesTablesWhoseRowsCannotBeCounted(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, "CREATE TABLE outboxevent (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigint GENERATED ALWAYS AS IDENTITY (CACHE 1), "+
		"aggregatetype text NOT NULL, aggregateid text NOT NULL, type text NOT NULL, payload jsonb)")
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, strings.Replace(inprocess.Config, "stream: OUTBOX}]", "stream: OUTBOX}, {table: public.outboxevent}]", 1))
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	testkit.Exec(t, url, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, nats.JetStream(t), "OUTBOX") == 1 }, "the row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	testkit.DropSlots(t, url)
	testkit.Exec(t, url, "INSERT INTO outboxevent (aggregatetype, aggregateid, type) VALUES ('order', 'o', 'placed')")
	err := inprocess.Start(t, cfg).Wait(t, 20*time.Second)
	if exitcode.Code(err) != exitcode.SlotLost || !strings.Contains(err.Error(), "public.outbox: 0 rows created since, public.outboxevent: unknown") {
		t.Errorf("ended with %v", err)
	}
}

func TestRowsOlderThanASlotOfTheOperatorArePublishedAsAdvised(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, inprocess.InsertRow)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config+"slot: {snapshot: publish}\n")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	if hint := exitcode.Hint(inprocess.Start(t, cfg).Wait(t, 20*time.Second)); !strings.Contains(hint, "set another slot.name") || strings.Contains(hint, "pg_drop") {
		t.Fatalf("hint: %s", hint)
	}
	cfg.Slot.Name = "tidegate_2"
	b, js := inprocess.Start(t, cfg), nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestInstancesThatStartTogetherShareOneSlot(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, inprocess.InsertRow)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config+"slot: {snapshot: publish}\n")
	var all []*inprocess.Bridge
	for range 4 {
		all = append(all, inprocess.Start(t, cfg))
	}
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool {
		for _, b := range all {
			select {
			case err := <-b.Done:
				t.Fatalf("an instance ended: %v", err)
			default:
			}
		}
		return inprocess.Messages(t, js, "OUTBOX") == 1 && testkit.Value[int](t, url,
			"SELECT count(*)::int FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tidegate_tidegate_standby'") == 3
	}, "three instances are standbys")
	for _, b := range all {
		if err := b.End(t); err != nil {
			t.Error(err)
		}
	}
}

// Without the start lock, the second instance takes the new slot for that of an interrupted copy, and has a snapshot of its own.
func TestRowsCommittedDuringAConcurrentFirstStartAreNotLost(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, inprocess.InsertRow)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config+"slot: {snapshot: publish}\n")
	disableStartLock(t, url)
	created, joined, acquired := make(chan bool), make(chan bool), make(chan bool)
	var first, again, took sync.Once
	one := inprocess.StartWithLogHook(t, cfg, func(message string) {
		switch message {
		case "created the slot":
			first.Do(func() { close(created); <-joined })
		case "streaming", "session failed; retrying":
			took.Do(func() { close(acquired) })
		}
	})
	awaitClosed(t, created, "the first slot is not created")
	testkit.Exec(t, url, inprocess.InsertRow)
	two := inprocess.StartWithLogHook(t, cfg, func(message string) {
		if strings.HasPrefix(message, "reading the slot ahead") {
			again.Do(func() { close(joined); <-acquired })
		}
	})
	awaitClosed(t, acquired, "the first instance does not acquire the slot")
	testkit.Exec(t, url, inprocess.InsertRow)
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 3 }, "all rows are stored")
	for _, b := range []*inprocess.Bridge{one, two} {
		if err := b.End(t); err != nil {
			t.Error(err)
		}
	}
}

// A row that is committed between two slots is neither in the first one's snapshot, nor in the second one's stream.
func TestAStartDoesNotUseItsSnapshotWithAnotherSlot(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, inprocess.InsertRow)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config+"slot: {snapshot: publish}\n")
	b, resume := inprocess.StartPaused(t, cfg, "created the slot")
	testkit.Exec(t, url, "SELECT pg_drop_replication_slot($1)", cfg.Slot.Name)
	testkit.Exec(t, url, inprocess.InsertRow)
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", cfg.Slot.Name)
	resume()
	b.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, nats.JetStream(t), "OUTBOX") == 2 }, "both rows are stored")
	b.Stop(t)
}

// interruptFirstStart starts a bridge and stops it after it has created its slot. In between, a row is inserted and deleted: its
// event exists only in the WAL that this slot retains.
func interruptFirstStart(t *testing.T, url string, cfg *config.Config) {
	t.Helper()
	created, interrupted := make(chan bool), make(chan bool)
	b := inprocess.StartWithLogHook(t, cfg, func(message string) {
		if message == "created the slot" {
			close(created)
			<-interrupted
		}
	})
	awaitClosed(t, created, "the slot is not created")
	testkit.Exec(t, url, inprocess.InsertRow+"; DELETE FROM outbox WHERE seq = (SELECT max(seq) FROM outbox)")
	b.Cancel()
	close(interrupted)
	if err := b.Wait(t, 20*time.Second); err != nil {
		t.Fatal(err)
	}
}

var deletingConfig = strings.Replace(inprocess.Config, "stream: OUTBOX}]", "stream: OUTBOX, rows: deleted}]", 1)

func TestInterruptedFirstStartKeepsEventsOfDeletedRows(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, deletingConfig)
	interruptFirstStart(t, url, cfg)
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, nats.JetStream(t), "OUTBOX") == 1 }, "the event of the deleted row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestInterruptedCopyOfDeletedAndOlderRowsLosesNeither(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	testkit.Exec(t, url, inprocess.InsertRow)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, deletingConfig+"slot: {snapshot: publish}\n")
	interruptFirstStart(t, url, cfg)
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, nats.JetStream(t), "OUTBOX") == 2 }, "both events are stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func awaitClosed(t *testing.T, c <-chan bool, problem string) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(20 * time.Second):
		t.Fatal(problem)
	}
}

// connections returns the names of the connections that bridges have open to a database, without those of the test.
func connections(t *testing.T, url string) []string {
	t.Helper()
	return testkit.Column[string](t, url, "SELECT application_name FROM pg_stat_activity "+
		"WHERE datname = current_database() AND application_name LIKE 'tidegate%' ORDER BY 1")
}

func TestInstancesKeepNoUnusedConnections(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config)
	first := inprocess.Start(t, cfg)
	active := []string{"tidegate_tidegate", "tidegate_tidegate_bridge_app", "tidegate_tidegate_watch"}
	testkit.Eventually(t, 20*time.Second, func() bool { return slices.Equal(connections(t, url), active) },
		"an active instance has the connections %v", active)
	second := inprocess.Start(t, cfg)
	both := append(slices.Clone(active), "tidegate_tidegate_bridge_app", "tidegate_tidegate_standby", "tidegate_tidegate_standby check")
	slices.Sort(both)
	testkit.Eventually(t, 20*time.Second, func() bool { return slices.Equal(connections(t, url), both) },
		"with a standby, the connections are %v", both)
	if err := first.End(t); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return slices.Equal(connections(t, url), active) },
		"after the takeover, the connections are %v", active)
	if err := second.End(t); err != nil {
		t.Fatal(err)
	}
}

// Through a proxy, each new connection costs 11 round trips.
func TestARestartOpensNoConnectionForASingleStep(t *testing.T) {
	t.Parallel()
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	if err := s.Bridge.End(t); err != nil {
		t.Fatal(err)
	}

	proxy, through := testkit.ProxyURL(t, s.Config.Postgres.URL)
	s.Config.Postgres.URL = through
	name := regexp.MustCompile("application_name\x00tidegate_" + s.Slot + "_(\\w+)")
	proxy.BeforeSending(func(data []byte) {
		m := name.FindSubmatch(data)
		if m != nil && !slices.Contains([]string{"setup", "watch", "bridge_app", "standby"}, string(m[1])) {
			t.Errorf("it has opened a connection for %s", m[1])
		}
	})
	s.RestartAndCheck(t, 1, 10)
}

func TestDeniedNATSPermissionStopsTheBridge(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, denied := range []string{"$JS.API.STREAM.INFO.>", "$JS.API.STREAM.MSG.GET.>", "$KV.>"} {
		t.Run(denied, func(t *testing.T) {
			t.Parallel()
			url := testkit.Postgres(t).PlainDatabase(t)
			nats := testkit.NATS(t, testkit.NATSConf(`authorization: {users: [{user: a, password: b, permissions: {publish: {deny: ["`+denied+`"]}}}]}`))
			testkit.Exec(t, url, inprocess.OutboxTable)
			b := inprocess.Start(t, inprocess.Load(t, inprocess.Config, map[string]string{"PG": url, "NATS": "nats://a:b@" + nats.Address()}))
			if err := b.Wait(t, 20*time.Second); exitcode.Code(err) != exitcode.NATS || exitcode.Hint(err) == "" {
				t.Fatalf("ended with %v (code %d, hint %q)", err, exitcode.Code(err), exitcode.Hint(err))
			}
		})
	}
}

func TestSealedStreamStopsTheBridge(t *testing.T) {
	t.Parallel()
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	stream, err := s.JS.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	sealed := stream.CachedInfo().Config
	sealed.Sealed = true
	if _, err := s.JS.UpdateStream(t.Context(), sealed); err != nil {
		t.Fatal(err)
	}
	s.Insert(t, 11, 11)
	if err := s.Bridge.Wait(t, 20*time.Second); exitcode.Code(err) != exitcode.NATS || !strings.Contains(err.Error(), "sealed") {
		t.Fatalf("ended with %v (code %d)", err, exitcode.Code(err))
	}
}

// The stream was empty, so nothing is lost, and there is nothing to accept.
func TestStreamDeletedWhileEmptyIsRecreated(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config)
	js := nats.JetStream(t)
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, inprocess.InsertRow)
	b = inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// The stream sequence in the checkpoint is before the messages in flight, so it may be before every message in the stream.
func TestStreamDeletedWithItsFirstMessageStopsUntilAccepted(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	js := nats.JetStream(t)
	narrow := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgs: 1, Discard: jetstream.DiscardNew}
	if _, err := js.CreateStream(t.Context(), narrow); err != nil {
		t.Fatal(err)
	}
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config)
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	testkit.Exec(t, url, inprocess.InsertRow+", ('order', 'o', 'paid')") // the stream has room for one
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	inprocess.WantExit(t, inprocess.Start(t, cfg), 20*time.Second, exitcode.NATS, "sequences 1 to 1")
	inprocess.AcceptAll(t, cfg, "sequences 1 to 1")
	b = inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 2 }, "both rows are stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
