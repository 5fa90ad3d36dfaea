package faults_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// identityFaults are situations in which a message could be mistaken for that of another row, or not be recognised.
func identityFaults() []fault {
	var refused intruder
	return []fault{
		{
			name: "ids used again", description: "an outbox with a serial id is truncated with RESTART IDENTITY, and ids are inserted again, while the bridge runs and while it is killed",
			short: 2, setUp: withSerialIDs, inject: reuseIDs,
		},
		{
			name: "stream that transforms subjects", description: "the stream stores outbox.> as events.v1.outbox.>, and the bridge is killed",
			short: 1, setUp: withTransform, inject: killBridge,
		},
		{
			name: "rows moved between partitions", description: "updates move stored rows to another partition, which PostgreSQL sends as inserts, within the duplicate window; the bridge is killed",
			short: 1, setUp: withPartitions, inject: moveRows,
		},
		{
			name: "hostile publisher in the stream", description: "another client without restrictions publishes messages with the ids of rows before these are committed, and with positions near the end of the WAL while the bridge is killed",
			short: 1, inject: func(tr *testRun) { forge(tr, tr.PublishForeign) }, compare: withoutForged, republishes: true,
		},
		{
			name: "hostile publisher under permissions", description: "the same client has the permissions that `tidegate init --nats` prints for all other users, and the server refuses every message",
			short: 1, setUp: refused.setUp, inject: refused.forge, check: refused.check,
		},
	}
}

func withSerialIDs(_ *testing.T, o *env.Options) func(*testRun) {
	o.Setup, o.Table = env.SerialIDs+"ALTER TABLE outbox ADD published_at timestamptz", env.SerialOutbox
	if o.Mode.Polls() {
		o.Config = strings.Replace(env.Config, "kind: event", "kind: event, order_by: id", 1)
	}
	return nil
}

// reusePolledIDs removes only rows that are published, because polling cannot read a row that is gone.
func reusePolledIDs(tr *testRun) {
	drain := func() {
		tr.writer.End()
		tr.commit("BEGIN; LOCK outbox; COMMIT") // waits for a commit that was on its way
		tr.AwaitConfirmed(tr, patience)
	}
	restart := func() {
		tr.commit("TRUNCATE outbox RESTART IDENTITY")
		tr.writer = load.Write(tr, tr.URL, defaultRate, tr.random.Uint64())
		tr.waitOutage()
	}
	drain()
	restart()
	drain()
	tr.commit(`DELETE FROM outbox WHERE id <= 20;
		INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) SELECT id, 'again', id % 5, 'again' FROM generate_series(1, 20) id`)
	drain()
	tr.bridge.Kill(tr)
	restart()
	tr.bridge = tr.Launch(tr)
}

func reuseIDs(tr *testRun) {
	if tr.Mode.Polls() {
		reusePolledIDs(tr)
		return
	}
	reuse := func() {
		testkit.Exec(tr, tr.URL, "TRUNCATE outbox RESTART IDENTITY")
		tr.wait(200 * time.Millisecond)
		tr.InsertAgain(tr, 20)
	}
	reuse()
	tr.bridge.Kill(tr)
	reuse()
	tr.waitOutage()
	tr.bridge = tr.Launch(tr)
}

func withTransform(*testing.T, *env.Options) func(*testRun) {
	return func(tr *testRun) {
		tr.NATS.Stream(tr, jetstream.StreamConfig{
			Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: 2 * time.Second,
			SubjectTransform: &jetstream.SubjectTransformConfig{Source: "outbox.>", Destination: "events.v1.outbox.>"},
		})
	}
}

const partitioned = `
ALTER TABLE outbox RENAME TO old;
CREATE TABLE outbox (LIKE old INCLUDING DEFAULTS INCLUDING IDENTITY, part int NOT NULL DEFAULT 0, PRIMARY KEY (id, part)) PARTITION BY LIST (part);
DROP TABLE old;
CREATE TABLE outbox_0 PARTITION OF outbox FOR VALUES IN (0);
CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES IN (1);`

func withPartitions(_ *testing.T, o *env.Options) func(*testRun) {
	o.Setup = partitioned
	o.Config = strings.Replace(env.Config, "duplicate_window: 2s", "duplicate_window: 2m", 1)
	return nil
}

func moveRows(tr *testRun) {
	const move = "UPDATE outbox SET part = 1 - part WHERE id IN (SELECT id FROM outbox ORDER BY seq DESC LIMIT 100)"
	testkit.Exec(tr, tr.URL, move)
	tr.bridge.Kill(tr)
	testkit.Exec(tr, tr.URL, move)
	tr.bridge = tr.Launch(tr)
}

// forge publishes messages with ids whose rows are not committed yet, and with positions after rows that the bridge has not
// published yet.
func forge(tr *testRun, send func(context.Context, *nats.Msg) error) {
	publish := func(aggregate, id, position string) {
		m := nats.NewMsg("outbox.order." + aggregate)
		m.Data = []byte(forged)
		m.Header.Set(event.HeaderMsgID, "app/public.outbox/"+id)
		m.Header.Set(event.HeaderID, id)
		m.Header.Set(event.HeaderAggregateType, "order")
		m.Header.Set(event.HeaderAggregateID, aggregate)
		if position != "" {
			m.Header.Set(event.HeaderPosition, position)
		}
		if err := send(tr.Context(), m); err != nil {
			tr.Fatal(err)
		}
	}
	rows := func() {
		for n := range 10 {
			aggregate := fmt.Sprintf("%s%d", forged, n)
			id := testkit.Value[string](tr, tr.URL, "SELECT gen_random_uuid()::text")
			publish(aggregate, id, "")
			testkit.Exec(tr, tr.URL, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ($1, 'order', $2, 'changed', '1')", id, aggregate)
			end := testkit.Value[string](tr, tr.URL, "SELECT upper(lpad(to_hex((pg_current_wal_insert_lsn() - '0/0')::bigint), 16, '0'))")
			publish(aggregate, "none"+id, "app/00000001-"+end+"-00000000")
		}
	}
	rows()
	tr.bridge.Kill(tr)
	rows()
	tr.waitOutage()
	tr.bridge = tr.Launch(tr)
}

const forged = "forged"

// intruder is a user of a server that is configured with the output of init --nats.
type intruder struct {
	server *testkit.NATSServer
	tried  int
}

// setUp lets the test log in as a user with all permissions. The intruder has no permissions of its own, so the defaults apply.
func (i *intruder) setUp(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	text := testkit.ConfigText(t, o.Mode.Configure(env.Config), map[string]string{"PG": "postgres://gate@localhost/app", "NATS": "nats://localhost"})
	conf := strings.Replace(leastprivilege.Permissions(t, text, nil).ServerConf(), "users: [", `users: [
    { user: test, password: test, permissions: { publish: ">", subscribe: ">" } }
    { user: intruder, password: intruder }`, 1)
	i.server = testkit.NATS(t, testkit.NATSConf("no_auth_user: test\nTIDEGATE_NATS_PASSWORD: bridge\nTIDEGATE_OPERATOR_PASSWORD: operator\n"+conf))
	o.NATSURL, o.JS, o.Servers = i.url("tidegate", "bridge"), i.server.JetStream(t), []*testkit.NATSServer{i.server}
	return func(tr *testRun) { tr.Role.Expect("user:intruder") }
}

func (i *intruder) url(user, password string) string {
	return strings.Replace(i.server.URL(), "://", "://"+user+":"+password+"@", 1)
}

func (i *intruder) forge(tr *testRun) {
	conn, err := nats.Connect(i.url("intruder", "intruder"))
	if err != nil {
		tr.Fatal(err)
	}
	defer conn.Close()
	forge(tr, func(ctx context.Context, m *nats.Msg) error {
		i.tried++
		if err := conn.PublishMsg(m); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return conn.FlushWithContext(ctx)
	})
}

func (i *intruder) check(tr *testRun) {
	refused := 0
	for _, line := range leastprivilege.Violations(i.server.Log()) {
		if strings.Contains(line, "user:intruder") {
			refused++
		}
	}
	if refused != i.tried {
		tr.Errorf("%d of %d forged messages were refused", refused, i.tried)
	}
}

// withoutForged compares only the messages of the bridge. A row whose id was taken is stored under an id that includes its position.
func withoutForged(tr *testRun) *audit.Report {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(time.Minute))
	defer cancel()
	stream, err := tr.JS.Stream(ctx, env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	messages, err := audit.Messages(ctx, tr.JS, env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	ledger := tr.Ledger(tr)
	for _, m := range messages {
		if strings.HasPrefix(m.AggregateID, forged) {
			stored, err := stream.GetMsg(ctx, m.Sequence)
			if err != nil {
				tr.Fatal(err)
			}
			if string(stored.Data) == forged {
				continue
			}
		}
		m.ID = event.OwnMsgID(m.ID)
		ledger.Store(m)
	}
	report := ledger.Report()
	return &report
}
