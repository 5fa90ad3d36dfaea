package recipes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// The recipe of docs/running.md, from a bridge with one stream. Then a stream's leader and the bridge are killed while the
// application writes.
func TestOutboxOverSeveralStreamsSurvivesKills(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const (
		heading = "One outbox over several streams"
		source  = "source: {name: app}\npostgres: {url: %q}\nnats: {url: %q}\n"
		insert  = `INSERT INTO %s (aggregate_type, aggregate_id, event_type, aggregate_version)
			VALUES ('order', $1::int::text, 'changed', $2)`
	)
	page := readPage(t, "docs/running.md")
	cluster := testkit.StartNATSCluster(t)
	js := cluster.JetStream(t)
	pg := testkit.Postgres(t)
	url := pg.PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "CREATE TABLE orders (id int PRIMARY KEY, version int)")
	role := leastprivilege.New(t, pg, url)
	addresses := fmt.Sprintf(source, role.URL, cluster.URL())
	start := func(config string) *testkit.Process {
		bridge := testkit.Binary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: config})
		bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
		return bridge
	}

	config := addresses + "streams: [{name: OUTBOX, replicas: 3}]"
	role.Grant(t, config, nil)
	bridge := start(config)
	application := startWriters(t, url, fmt.Sprintf(insert, "outbox"))
	application.awaitMore(t, 100)
	application.stop(t)
	testkit.AllStored(t, time.Minute, url, cluster.Servers[0], "OUTBOX", audit.Outbox("app"))

	page.run(t, url, heading)
	config = addresses + page.block(t, heading, "yaml")
	role.Grant(t, config, nil)
	bridge.Kill(t)
	bridge = start(config)
	streams := []string{"EVENTS_0", "EVENTS_1", "EVENTS_2"}
	for server, stream := range streams {
		cluster.MakeLeader(t, js, stream, server)
	}

	application = startWriters(t, url, fmt.Sprintf(insert, "events"))
	testkit.Eventually(t, time.Minute, func() bool {
		return lastID(t, js, "EVENTS_1", "events.1.order") != ""
	}, "the bridge publishes to the server that will be killed")
	cluster.Servers[1].Kill9(t)
	application.awaitMore(t, 500)
	bridge.Kill(t)
	application.awaitMore(t, 500)
	application.stop(t)
	bridge = start(config)
	cluster.Servers[1].Start(t)
	bridge.WaitReady(t, time.Minute)

	for i, stream := range streams {
		cluster.InSync(t, js, stream, time.Minute)
		partition := audit.Outbox("app")
		partition.Name = fmt.Sprintf("public.events_%d", i)
		partition.OrderBy = "aggregate_version"
		report := testkit.AllStored(t, time.Minute, url, cluster.Servers[0], stream, partition)
		if report.Stored == 0 || report.Late > 0 {
			t.Errorf("stream %s must have events, and no late ones: %v", stream, report)
		}
	}
	split := testkit.Column[string](t, url, "SELECT aggregate_id FROM events GROUP BY 1 HAVING count(DISTINCT tableoid) > 1")
	if len(split) > 0 {
		t.Errorf("aggregates %v are in several streams", split)
	}
}
