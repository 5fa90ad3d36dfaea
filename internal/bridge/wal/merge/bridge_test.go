package merge_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	timeout = time.Minute
	// setup has the outbox events, and the table truth, in which a trigger keeps what each row's own transaction has last written.
	setup = `CREATE TABLE events (id bigint, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1', event_type text DEFAULT 'Made',
			payload jsonb DEFAULT '{}', tenant text DEFAULT 'a', created_at timestamptz DEFAULT now(), published_at timestamptz,
			PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
		CREATE TABLE part PARTITION OF events DEFAULT;
		CREATE TABLE truth (id bigint PRIMARY KEY, writer xid8, event_type text, payload jsonb, tenant text);
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF TG_OP = 'INSERT' THEN
				INSERT INTO truth VALUES (NEW.id, pg_current_xact_id(), NEW.event_type, NEW.payload, NEW.tenant);
			ELSE
				UPDATE truth SET id = NEW.id, event_type = NEW.event_type, tenant = NEW.tenant, payload = coalesce(nullif(NEW.payload, '{}'), payload)
				 WHERE id = OLD.id AND writer = pg_current_xact_id();
			END IF;
			RETURN NULL;
		END $$;
		CREATE TRIGGER note AFTER INSERT OR UPDATE ON events FOR EACH ROW EXECUTE FUNCTION note();`
	// large is stored out of line, so an update of another column does not send it.
	large = "(SELECT jsonb_agg(md5(n::text)) FROM generate_series(1, 3000) n)"
)

type system struct {
	*env.System
	t      *testing.T
	bridge *testkit.Process
}

// start runs a bridge. keys are added to the outbox's entry, and more to the file.
func start(t *testing.T, keys, more string) *system {
	entry := `{table: public.events, stream: OUTBOX, subject: "outbox.{event_type}.{aggregate_id}", only: {tenant: [a]}, ` + keys + "}"
	config := strings.Replace(env.Config, "{table: public.outbox, kind: event, stream: OUTBOX}", entry, 1)
	s := &system{System: env.New(t, env.Options{Config: config + more, Setup: setup}), t: t}
	s.bridge = s.Start(t)
	s.bridge.WaitLog(t, timeout, "initial copy complete")
	return s
}

func (s *system) exec(sql string) {
	s.t.Helper()
	testkit.Exec(s.t, s.URL, sql)
}

func (s *system) restart() {
	s.bridge.Kill(s.t)
	s.AwaitSessionsEnded(s.t)
	s.bridge = s.Start(s.t)
}

// report returns the critical problem, or "".
func (s *system) report() string {
	_, page := s.bridge.Get(s.t, "/status") // it reads the records first
	var status struct {
		Bridge struct{ Degraded []health.Problem }
	}
	if err := json.Unmarshal([]byte(page), &status); err != nil {
		s.t.Fatal(err)
	}
	for _, p := range status.Bridge.Degraded {
		if p.What == "stale public.events" {
			return p.Why
		}
	}
	return ""
}

func (s *system) awaitReport(id int) {
	s.t.Helper()
	want := fmt.Sprintf(`row "%d" of public.events`, id)
	testkit.Eventually(s.t, timeout, func() bool { return strings.HasPrefix(s.report(), want) }, "%s is reported", want)
}

// stored returns the subject and the body of each message, by the id of its row.
func (s *system) stored() map[string]string {
	s.t.Helper()
	s.AwaitConfirmed(s.t, timeout)
	stream, err := s.NATS.JetStream(s.t).Stream(s.t.Context(), "OUTBOX")
	if err != nil {
		s.t.Fatal(err)
	}
	consumer, err := stream.OrderedConsumer(s.t.Context(), jetstream.OrderedConsumerConfig{})
	if err != nil {
		s.t.Fatal(err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		s.t.Fatal(err)
	}
	defer messages.Stop()
	found := map[string]string{}
	for range stream.CachedInfo().State.Msgs {
		m, err := messages.Next(jetstream.NextMaxWait(timeout))
		if err != nil {
			s.t.Fatal(err)
		}
		msgID, _ := event.ParseMsgID(m.Headers().Get(event.HeaderMsgID))
		id := event.KeyID(msgID.Key)
		if _, twice := found[id]; twice {
			s.t.Errorf("row %s is stored twice", id)
		}
		found[id] = m.Subject() + " " + string(m.Data())
	}
	return found
}

// wantCommitted compares the stream with the table truth, except for some rows.
func (s *system) wantCommitted(reported ...int) {
	s.t.Helper()
	got := s.stored()
	const query = `SELECT ARRAY[id::text, concat('outbox.', event_type, '.', id % 50, ' ', payload)] FROM truth
		WHERE tenant = 'a' AND id <> ALL (coalesce($1::bigint[], '{}'))`
	for _, id := range reported {
		delete(got, fmt.Sprint(id))
	}
	for _, want := range testkit.Column[[]string](s.t, s.URL, query, reported) {
		if got[want[0]] != want[1] {
			s.t.Fatalf("row %s is stored as %.80q, want %.80q", want[0], got[want[0]], want[1])
		}
		delete(got, want[0])
	}
	if len(got) > 0 {
		s.t.Errorf("%d messages have no row", len(got))
	}
}

func insert(from, to int, payload string) string {
	return fmt.Sprintf("INSERT INTO events (id, aggregate_id, payload) SELECT i, i %% 50, %s FROM generate_series(%d, %d) i;", payload, from, to)
}

func update(id int, set string) string {
	return fmt.Sprintf("UPDATE events SET %s WHERE id = %d;", set, id)
}

// writer draws the transactions of an application.
type writer struct {
	*rand.Rand
	last int
}

func (w *writer) pick(among ...string) string { return among[w.IntN(len(among))] }

func (w *writer) insert(rows int, payload string) string {
	w.last += rows
	return insert(w.last-rows+1, w.last, payload)
}

// statements writes and changes rows. Some of those that it changes are of earlier transactions.
func (w *writer) statements() (sql string) {
	for range 2 + w.IntN(10) {
		id := w.last - w.IntN(5)
		value := w.pick(fmt.Sprintf("'%d'::jsonb", w.Int32()), large, "'{}'::jsonb")
		switch w.IntN(8) {
		case 0, 1, 2:
			sql += w.insert(1+w.IntN(3), value)
		case 3:
			sql += "SAVEPOINT s;" + update(id, "payload = "+value) + w.pick("RELEASE s;", "ROLLBACK TO s;")
		case 4:
			sql += fmt.Sprintf("DELETE FROM events WHERE id = %d;", id)
		default:
			sql += update(id, w.pick("payload = "+value, "payload = NULL", "event_type = 'Paid'", "published_at = now()",
				"tenant = 'a'", "tenant = 'b'", "id = id + 1000000"))
		}
	}
	return sql
}

func TestEachEventHasItsCommittedValuesOrIsReported(t *testing.T) {
	t.Parallel()
	seeds, _ := strconv.ParseUint(cmp.Or(os.Getenv("SEEDS"), "1"), 10, 64)
	for seed := range seeds {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) { runSeed(t, seed) })
	}
}

func runSeed(t *testing.T, seed uint64) {
	s, w := start(t, "", ""), &writer{Rand: rand.New(rand.NewPCG(seed, 0))}
	var reported []int
	for round := range 4 {
		for range 30 {
			s.exec("BEGIN;" + w.statements() + w.pick("COMMIT", "COMMIT", "ROLLBACK"))
		}
		first := w.last + 1
		rows, payload := merge.MostRows+5+w.IntN(50), "to_jsonb(i)"
		if round%2 == 1 {
			rows, payload = merge.MostBytes/100_000+10, large
		}
		many := "BEGIN;" + w.insert(rows, payload) + w.statements()
		many += update(first+1, "payload = NULL, published_at = now()")
		if round >= 2 {
			many += update(first, w.pick("payload = '0'", "event_type = 'Late'", "tenant = 'b'"))
			reported = append(reported, first)
		}
		s.exec(many + "COMMIT")

		if w.IntN(2) == 0 || round == 3 {
			s.restart()
		}
		s.AwaitConfirmed(t, timeout)
		if round >= 2 {
			s.awaitReport(first)
		} else if why := s.report(); why != "" {
			t.Fatal(why)
		}
	}
	s.wantCommitted(reported...)
}

func TestMarksAndLaterScrubsChangeAndLogNothing(t *testing.T) {
	t.Parallel()
	s := start(t, "", "")
	s.AwaitConfirmed(t, timeout)
	before := len(s.bridge.Log())
	s.exec(insert(1, 3, "to_jsonb(i)"))
	s.exec("UPDATE events SET published_at = now(); UPDATE events SET payload = '[0]', event_type = 'Done'")
	s.wantCommitted()
	if logged := s.bridge.Log()[before:]; strings.Contains(logged, `"WARN"`) || strings.Contains(logged, `"ERROR"`) {
		t.Error(logged)
	}
}

func TestAnEmptyPayloadReplacesNULL(t *testing.T) {
	t.Parallel()
	s := start(t, "", "")
	s.exec(insert(1, 1, "NULL") + update(1, "payload = '{}'"))
	if got := fmt.Sprint(s.stored()); got != "map[1:outbox.Made.1 {}]" {
		t.Error(got)
	}
}

func TestAnOversizedUpdateParksItsRow(t *testing.T) {
	t.Parallel()
	s := start(t, "", "publish: {max_row: 64KiB}\n")
	s.exec(insert(1, 3, "to_jsonb(i)") + update(2, "payload = "+large) + update(3, "payload = "+large) + update(3, "payload = '0'"))
	s.exec(update(1, "payload = "+large))
	s.bridge.WaitLog(t, timeout, "row parked")
	if got := fmt.Sprint(s.stored()); got != "map[1:outbox.Made.1 1 3:outbox.Made.3 0]" {
		t.Error(got)
	}
}

func TestAnUpdateAfterAMigrationOrWithTheWholeOldRowIsMerged(t *testing.T) {
	t.Parallel()
	s := start(t, "", "")
	s.exec(insert(1, 1, large) + "ALTER TABLE events DROP published_at, ADD note text;" + update(1, "event_type = 'Paid'"))
	s.exec("ALTER TABLE part REPLICA IDENTITY FULL")
	s.exec(insert(2, 2, large) + update(2, "payload = NULL") + update(2, "event_type = 'Paid'"))
	s.exec("ALTER TABLE events REPLICA IDENTITY FULL")
	s.exec(insert(3, 3, large) + update(3, "id = 53") + update(53, "event_type = 'Paid'"))
	s.wantCommitted()
}

func TestAStaleRowIsCriticalAlsoIfRowsAreDeleted(t *testing.T) {
	t.Parallel()
	s := start(t, "rows: deleted", "slot: {verify_interval: 0}\n")
	s.exec(insert(1, merge.MostRows+1, "to_jsonb(i)") + update(1, "payload = '0'") + "DELETE FROM events")
	s.AwaitConfirmed(t, timeout)
	s.restart()
	s.awaitReport(1)

	code, output := s.Program.Run(t, timeout, testkit.Call{Args: []string{"status", "--bridge", strings.TrimPrefix(s.bridge.URL(""), "http://")}, Config: s.Config})
	if output = strings.Join(strings.Fields(output), " "); code != 3 || !strings.Contains(output, `"1" of public.events`) {
		t.Errorf("status exits with %d:\n%s", code, output)
	}
}
