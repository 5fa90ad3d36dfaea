package owner_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// tenant is a database with outboxes of the application's own.
type tenant struct {
	*production
	name, kind string
}

const ownOutboxes = `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
	created_at timestamptz DEFAULT now(), sent_at timestamptz); CREATE TABLE billing (LIKE outbox INCLUDING ALL)`

func newTenant(t *testing.T, mode env.Mode) tenant {
	t.Parallel()
	s := &env.System{Mode: mode, PG: testkit.Postgres(t), NATS: testkit.NATS(t), Program: testkit.Binary(t)}
	s.JS = s.NATS.JetStream(t)
	first := tenant{production: &production{T: t, System: s}, kind: "poll"}
	if mode == env.Slot {
		first.kind = "wal"
	}
	return first.neighbor("app")
}

// neighbor returns another database that shares the stream.
func (n tenant) neighbor(name string) tenant {
	s := &env.System{Mode: n.Mode, PG: n.PG, NATS: n.NATS, JS: n.JS, Program: n.Program, URL: n.PG.PlainDatabase(n.T)}
	testkit.Exec(n, s.URL, ownOutboxes)
	next := tenant{&production{T: n.T, System: s}, name, n.kind}
	next.list("outbox")
	return next
}

func (n tenant) list(tables ...string) {
	n.Config = fmt.Sprintf(`source: {name: %s, kind: %s}
postgres: {url: %q}
nats: {url: %q}
slot: {name: %[1]s, snapshot: publish}
streams: [{name: OUTBOX, duplicate_window: 1s}]
http: {listen: "127.0.0.1:0"}
outboxes:
`, n.name, n.kind, n.URL, n.NATS.URL())
	for _, table := range tables {
		n.Config += "- {table: public." + table + ", published: sent_at}\n"
	}
}

// write inserts ten rows.
func (n tenant) write(table, createdAt string) {
	testkit.Exec(n, n.URL, "INSERT INTO "+table+" (aggregate_type, aggregate_id, event_type, created_at) SELECT 'order', '1', 'e', "+createdAt+" FROM generate_series(1, 10)")
}

func (n tenant) stream() jetstream.Stream {
	stream, err := n.JS.Stream(n.Context(), "OUTBOX")
	if err != nil {
		n.Fatal(err)
	}
	return stream
}

// publish runs the bridge until the stream has so many messages, and requires that a recovery adds none.
func (n tenant) publish(total uint64) {
	n.Helper()
	bridge := n.start(n.Config, "run")
	n.AwaitActive(n.T, bridge)
	testkit.Eventually(n, timeout, func() bool { return n.stream().CachedInfo().State.Msgs >= total }, "the rows are stored")
	n.wantRecovered("No incident", total)
	env.Stop(n.T, bridge)
}

func (n tenant) wantRecovered(text string, total uint64, flags ...string) {
	n.Helper()
	n.wantEnd(n.start(n.Config, append([]string{"recover", "--yes"}, flags...)...), 0, text)
	if got := n.stream().CachedInfo().State.Msgs; got != total {
		n.Fatalf("the stream has %d messages, want %d", got, total)
	}
}

// release requires a refusal, and runs the commands that it prints.
func (n tenant) release(text string) {
	n.Helper()
	n.wantEnd(n.start(n.Config, "recover", "--yes"), 2, text)
	refused := n.start(n.Config, "run")
	n.wantEnd(refused, 2, text)
	for _, command := range regexp.MustCompile(`nats kv del (\w+) ([\w.-]+)`).FindAllStringSubmatch(refused.Log(), -1) {
		bucket, err := n.JS.KeyValue(n.Context(), command[1])
		if err == nil {
			err = bucket.Delete(n.Context(), command[2])
		}
		if err != nil {
			n.Fatal(err)
		}
	}
}

func TestNewTenantStartsAndAMovedDatabaseIsRefused(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		app := newTenant(t, mode)
		app.write("outbox", "'2026-01-01'")
		app.publish(10)

		other := app.neighbor("other") // has the same ids, and takes over from another relay
		other.write("outbox", "now()")
		testkit.Exec(t, other.URL, "UPDATE outbox SET sent_at = now() WHERE id <= 5")
		other.AcceptTakeover(t)
		other.publish(15)

		moved := app.neighbor("shop")
		moved.write("outbox", "'2026-01-01'")
		moved.release("{name: app}")
		moved.publish(25)
	})
}

func TestOutboxThatTakesAFormerNameIsRefused(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		n := newTenant(t, mode)
		n.list("outbox", "billing")
		n.write("outbox", "now()")
		n.write("billing", "now()")
		n.publish(20)
		n.list("billing")
		n.publish(20)
		testkit.Exec(t, n.URL, "ALTER TABLE outbox RENAME TO retired; ALTER TABLE billing RENAME TO outbox")
		n.list("outbox")
		n.release("public.billing")
		n.AwaitActive(t, n.start(n.Config, "run"))
		if mode == env.Slot {
			n.wantRecovered("", 20, "--dismiss")
		}
		n.wantRecovered("No incident", 20)
	})
}

func TestMarksAfterTheFirstEventAreNoTakeover(t *testing.T) {
	n := newTenant(t, env.Mark)
	n.write("outbox", "now()")
	testkit.Exec(t, n.URL, "UPDATE outbox SET sent_at = now() WHERE id <= 5") // by another relay
	n.AcceptTakeover(t)
	n.publish(5)
	n.write("outbox", "now()")
	testkit.Exec(t, n.URL, "UPDATE outbox SET sent_at = now() WHERE id > 10") // as if a restore had lost their messages
	if err := n.JS.DeleteStream(t.Context(), "KV_tidegate_parked"); err != nil {
		t.Fatal(err)
	}
	n.AwaitActive(t, n.start(n.Config, "run"))
	n.wantRecovered("The recovery is complete", 15)
}

func TestOutboxThatIsListedAgainLacksOnlyItsNewRows(t *testing.T) {
	n := newTenant(t, env.Slot)
	n.list("outbox", "billing")
	both := n.Config
	n.write("billing", "now() - interval '30 days'")
	n.publish(10)
	n.write("billing", "now()")
	n.publish(20)
	n.Config = strings.Replace(both, "- {table: public.billing, published: sent_at}\n", "", 1)
	n.write("billing", "now()")
	n.publish(20)

	stream := n.stream().CachedInfo().Config
	stream.Discard = jetstream.DiscardOld
	for _, stream.MaxMsgs = range []int64{10, 20} { // the old messages expire
		if _, err := n.JS.UpdateStream(t.Context(), stream); err != nil {
			t.Fatal(err)
		}
		n.publish(10)
	}
	n.Config = both
	n.AwaitActive(t, n.start(n.Config, "run"))
	n.wantRecovered("10 rows of public.billing", 20)
	if last := n.stream().CachedInfo().State.LastSeq; last != 30 {
		t.Fatalf("%d messages were published for 30 rows", last)
	}
}
