package incidents_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

const (
	piersConfig = "slot: {snapshot: publish}\ntables: [{table: public.piers, columns: [name], stream: OUTBOX}]\n"
	makePiers   = "CREATE TABLE piers (id bigint PRIMARY KEY, name text);"
	// editPiers lets the outbox's writer edit the table. It changes a row only once, so that no later change hides a lost one.
	editPiers = `CREATE INDEX ON piers (name);
		CREATE FUNCTION edit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			DELETE FROM piers WHERE name = NEW.aggregate_id AND id % 2 = 0;
			UPDATE piers SET name = NEW.id WHERE name = NEW.aggregate_id;
			INSERT INTO piers VALUES (NEW.seq, NEW.aggregate_id);
			RETURN NULL;
		END $$;
		CREATE TRIGGER edit AFTER INSERT ON outbox FOR EACH ROW WHEN (NEW.aggregate_id NOT LIKE 'busy%') EXECUTE FUNCTION edit()`
)

// followWithTable follows a guide with a published table, alone or beside the outbox.
func followWithTable(t *testing.T, i incident, alone bool) {
	t.Parallel()
	p := readPage(t, i.page)
	i.options.Config, i.options.Setup = env.Config+piersConfig, makePiers+editPiers
	if alone {
		i.options.Config = strings.Replace(i.options.Config, "{table: public.outbox, kind: event, stream: OUTBOX}", "", 1)
		p.commands = slices.DeleteFunc(p.commands, func(c command) bool { return strings.HasPrefix(c.text, "tidegate verify") })
	}
	s := newSystem(t, &i)
	awaitCopies(t, s.System, 1) // the incident would cut the first copy short
	i.cause(s)
	s.awaitSymptoms(p)
	s.follow(p)
	copies := 1
	if i.page != "failover" && !strings.HasPrefix(i.page, "stream-") { // those have no gap, or lose the first copy
		copies++
	}
	awaitCopies(t, s.System, copies)
	s.awaitRows(300)
	s.writer.End()
	awaitPiers(t, s.System)
}

// awaitCopies waits until the stream has n complete copies of the table.
func awaitCopies(t *testing.T, s *env.System, n int) {
	t.Helper()
	stream := mirror.NewStream(s.JS, env.Stream)
	testkit.Eventually(t, timeout, func() bool { return len(mirror.Copies(stream.Of(t, "public.piers"))) >= n }, "the table is copied %d times", n)
}

// awaitPiers waits until a consumer of the whole stream has the table's rows. No message id may be stored twice.
func awaitPiers(t *testing.T, s *env.System) {
	t.Helper()
	stream := mirror.NewStream(s.JS, env.Stream)
	mirror.Await(t, timeout, "piers", mirror.Select(t, s.URL, "SELECT id AS key, name FROM piers"),
		func() []*mirror.Message { return stream.Of(t, "public.piers") }, nil)
}

// Copied rows have no position, so no stored event shows that the standby was behind.
func TestTableThatWasAddedInALostHistoryIsCopiedAgain(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + piersConfig, Setup: makePiers})
	both := s.Config
	s.Config = strings.Replace(both, piersConfig, "", 1)
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	env.Stop(t, bridge)
	s.PG.Backup(t)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1, 'lost'); SELECT pg_switch_wal()")
	s.Config = both
	bridge = s.Start(t)
	awaitCopies(t, s, 1)
	env.Stop(t, bridge)

	s.PG.FailOver(t)
	testkit.Exec(t, s.URL, `INSERT INTO piers VALUES (2, 'a');
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'e', '{}')`)
	bridge = s.Start(t)
	testkit.Eventually(t, timeout, func() bool { return s.Compare(t).Missing == 0 }, "the outbox's row is stored")
	awaitCopies(t, s, 2)
	bridge.WaitLog(t, timeout, "taking a new snapshot of each table")
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (3, 'a')")
	awaitPiers(t, s)
}

// Restored data files keep their timeline, so new commits get the positions of lost ones.
func TestTableChangeAtThePositionOfALostOneIsPublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + piersConfig, Setup: makePiers})
	write := func(name string, copies int) {
		bridge := s.Start(t)
		awaitCopies(t, s, copies)
		testkit.Exec(t, s.URL, "SELECT pg_switch_wal()")
		testkit.Exec(t, s.URL, "DO $$ BEGIN FOR n IN 1..200 LOOP INSERT INTO piers VALUES (n, '"+name+"' || repeat('x', n)); COMMIT; END LOOP; END $$")
		awaitPiers(t, s)
		env.Stop(t, bridge)
	}
	bridge := s.Start(t)
	awaitCopies(t, s, 1)
	s.AwaitConfirmed(t, timeout)
	env.Stop(t, bridge)
	s.PG.Backup(t)
	write("old", 1)
	s.PG.Restore(t)
	if accept := s.Program.Start(t, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config}); accept.Wait(t, timeout) != 0 {
		t.Fatal(accept.Log())
	}
	write("new", 2)
}

func TestMetricsShowACopyThatAFullStreamHoldsUp(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const rows, piers = 20_000, `table="public.piers"`
	s := env.New(t, env.Options{Config: env.Config + piersConfig, Setup: makePiers})
	testkit.Exec(t, s.URL, "INSERT INTO piers SELECT generate_series(1, $1::int)", rows)
	testkit.Exec(t, s.URL, "ANALYZE piers")
	limit := func(messages int64) {
		c := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>", "table.>"}, MaxMsgs: messages, Discard: jetstream.DiscardNew}
		if _, err := s.JS.CreateOrUpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	limit(rows / 2)
	bridge := s.Launch(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	testkit.Eventually(t, timeout, func() bool {
		read := bridge.Metric(t, "tidegate_table_copy_rows", piers)
		return 0 < read && read < rows && bridge.Metric(t, "tidegate_table_copy_estimated_rows", piers) == rows &&
			bridge.Metric(t, "tidegate_table_state", piers, `state="copying"`) == 1
	}, "the metrics show the copy's progress")
	limit(-1)
	testkit.Eventually(t, timeout, func() bool { return bridge.Metric(t, "tidegate_table_state", piers, `state="streaming"`) == 1 }, "the copy ends")
	awaitPiers(t, s)
}
