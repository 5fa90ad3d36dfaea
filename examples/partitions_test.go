package examples_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const partitionsConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX}]
outboxes: [{table: public.outbox, subject: "outbox.{aggregate_type}.{partition:4}"}]
`

const rightParcels = "SELECT count(*) FROM shop.orders AS o JOIN shop.parcels AS p ON p.order_id = o.id AND p.sent = (o.state = 'paid')::int"

func TestTypeScriptConsumersSharePartitions(t *testing.T) {
	testkit.Long(t)
	installTypeScript(t)
	sharePartitions(t, []string{"node", absolute(t, "typescript/producer.ts")}, []string{"node", absolute(t, "typescript/consumer.ts")})
}

// startShop starts a bridge that publishes the shop's events in four partitions. It returns the URL of the database, NATS and the bridge.
func startShop(t *testing.T) (string, *testkit.NATSServer, *testkit.Process) {
	t.Helper()
	url, server, tidegate := testkit.Postgres(t).Database(t), testkit.NATS(t), testkit.PlainBinary(t)
	tables, err := os.ReadFile("tables.sql")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, string(tables))
	config := testkit.ConfigText(t, partitionsConfig, map[string]string{"PG": url, "NATS": server.URL()})
	if code, out := tidegate.Run(t, workTimeout, testkit.Call{Args: []string{"migrate", "up"}, Config: config}); code != 0 {
		t.Fatalf("migrate up ended with %d: %s", code, out)
	}
	bridge := tidegate.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitLog(t, startTimeout, `"msg":"streaming"`)
	return url, server, bridge
}

// sharePartitions runs two instances of a consumer, and kills one of them.
func sharePartitions(t *testing.T, producer, consumer []string) {
	t.Helper()
	url, server, _ := startShop(t)
	start := func(command []string, arg string) *testkit.Process {
		return testkit.Command(t, []string{"DATABASE_URL=" + url, "NATS_URL=" + server.URL()}, command[0], slices.Concat(command[1:], []string{arg})...)
	}
	processed := func(n int) {
		t.Helper()
		testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[int](t, url, "SELECT count(*) FROM shop.processed") >= n }, "%d events are applied", n)
	}
	first, second := start(consumer, "4"), start(consumer, "4")
	start(producer, "70")
	processed(10)
	first.Kill(t)
	processed(126)
	if n := testkit.Value[int](t, url, rightParcels); n != 70 || strings.Contains(first.Log()+second.Log(), "has no parcel") {
		t.Errorf("%d of 70 parcels are right, or a payment came before its order", n)
	}
	checkCounts(t, url, server, second)
	if p := start(consumer, "2"); p.Wait(t, startTimeout) == 0 || !strings.Contains(p.Log(), "none of 2 partitions") {
		t.Errorf("too few partitions are not refused: %s", p.Log())
	}
}
