package recipes_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// seededOutbox is what an ORM creates. Its one event has the same id after each reset.
const seededOutbox = `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL,
		event_type text NOT NULL, payload jsonb NOT NULL, published_at timestamptz);
	INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '4711', 'Seeded', to_jsonb(clock_timestamp()))`

// The script of "Start afresh" in docs/development.md, after the quick start on a server that asks for passwords.
func TestOneScriptStartsAfreshAfterAReset(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		for _, dropped := range []string{"schema", "database"} {
			t.Run(kind+" "+dropped, func(t *testing.T) {
				if dropped == "database" {
					testkit.Long(t) // the bridge and remove wait for a sign of the former database's bridge
				}
				t.Parallel()
				followStartAfresh(t, kind, dropped)
			})
		}
	}
}

func followStartAfresh(t *testing.T, kind, dropped string) {
	pg, server := testkit.Postgres(t, testkit.Password("hunter2")), testkit.NATS(t)
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	url := pg.URL("app")
	testkit.Exec(t, url, seededOutbox)
	sh := newShell(t, "DATABASE_URL="+url, "NATS_URL="+server.URL())
	sh.write("afresh.sh", readPage(t, "../development.md").block(t, "Start afresh", "sh"))
	sh.run(`tidegate init --url "$DATABASE_URL" --nats-url "$NATS_URL" --role tidegate --password-file tidegate.password --source-kind ` + kind + `
		tidegate init --sql | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`)
	publishSeed := func() {
		bridge := sh.start("exec tidegate run")
		bridge.WaitLog(t, time.Minute, "tidegate explain ID")
		if kind == "wal" { // an interrupted first start begins again, and does not notice the reset
			bridge.WaitLog(t, time.Minute, "initial copy complete")
		}
		got := messages(t, server.JetStream(t), "OUTBOX", 1)[0].Data()
		if want := testkit.Value[string](t, url, "SELECT payload::text FROM outbox"); string(got) != want {
			t.Errorf("the stream has %s, and the outbox %s", got, want)
		}
		bridge.Signal(t, syscall.SIGTERM)
		sh.finish(bridge)
	}
	publishSeed()

	if dropped == "schema" {
		testkit.Exec(t, url, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	} else {
		testkit.Exec(t, pg.URL("postgres"), "DROP DATABASE app WITH (FORCE)")
		testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	}
	testkit.Exec(t, url, seededOutbox)
	refused := sh.start("exec tidegate run")
	refused.Wait(t, time.Minute)
	_, hint, _ := strings.Cut(refused.Log(), "what to do:")
	if !strings.Contains(hint, "docs/development.md#start-afresh") || strings.Contains(hint, "feature") {
		t.Errorf("the hint does not lead to the script, or mentions features:\n%s", refused.Log())
	}
	if kind == "wal" && dropped == "schema" {
		const leadsThere = " >out 2>&1 || cat out; grep -q start-afresh out"
		sh.run("tidegate doctor" + leadsThere)
		testkit.Exec(t, url, "GRANT USAGE ON SCHEMA public TO tidegate; GRANT SELECT ON outbox TO tidegate")
		sh.run("tidegate recover" + leadsThere)
		testkit.Exec(t, url, "REVOKE USAGE ON SCHEMA public FROM tidegate; REVOKE SELECT ON outbox FROM tidegate")
	}
	testkit.Exec(t, url, inbox.Schema)
	testkit.Exec(t, url, "INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers) VALUES ('shipping', 'order/1', 'old', 'outbox.order.1', '{}')")
	sh.run("sh afresh.sh")
	if testkit.Value[bool](t, url, "SELECT EXISTS (TABLE tidegate_inbox.parked)") {
		t.Error("an event from before the reset is still parked")
	}
	publishSeed()
}
