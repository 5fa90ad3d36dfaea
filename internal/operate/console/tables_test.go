package console_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const layerSettings = `
source: {name: app}
postgres: {url: "{{.postgres}}"}
nats: {url: "{{.nats}}"}
tables: [{table: public.piers, columns: [name, cost]}]
`

func TestConsoleShowsALayer(t *testing.T) {
	db := testkit.Postgres(t).Database(t)
	testkit.Exec(t, db, "CREATE TABLE piers (id int PRIMARY KEY, name text, cost bigint, geom geometry); ALTER TABLE piers REPLICA IDENTITY FULL")
	cfg := startBridge(t, layerSettings, db)
	b := open(t, cfg, console.Options{})
	p := b.watch(t)
	p.awaitHealthy(t)

	testkit.Exec(t, db, "INSERT INTO piers VALUES (7, '<b>', 9007199254740993, 'SRID=4326;POINT(13 52)')")
	e := p.await(t, "events", "the row", func(m *message) bool { return len(m.Events) > 0 }).Events[0]
	if e.ID != "public.piers:7" || !slices.Equal(e.Point, []float64{13, 52}) {
		t.Errorf("event %+v", e)
	}
	var shown, hidden struct {
		Properties [][2]string
		Filters    []string
		State      string
	}
	path := fmt.Sprintf("api/event?stream=OUTBOX&seq=%d", e.Seq)
	b.call(t, path, nil, &shown)
	open(t, cfg, console.Options{NoPayloads: true}).call(t, path, nil, &hidden)
	if !slices.Equal(shown.Properties, [][2]string{{"cost", "9007199254740993"}, {"name", "<b>"}}) || hidden.Properties != nil {
		t.Errorf("properties %v, and without payloads %v", shown.Properties, hidden.Properties)
	}
	b.call(t, "api/explain?id="+e.ID, nil, &shown)
	b.call(t, "api/area", map[string]any{"geometry": map[string]any{"type": "Point", "coordinates": e.Point}}, &shown)
	if shown.State != "published" || !strings.Contains(strings.Join(shown.Filters, " "), "geo.piers.*.$all") {
		t.Errorf("state %q, filters %v", shown.State, shown.Filters)
	}
	testkit.Exec(t, db, "DROP TABLE piers")
	p.finding(t, "Changes of table public.piers are not published")
}

// startBridge runs a bridge for a database in this process, and returns its configuration.
func startBridge(t *testing.T, settings, db string) *config.Config {
	t.Helper()
	file := testkit.ConfigFile(t, settings, map[string]string{"postgres": db, "nats": testkit.NATS(t).URL()})
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	cfg.HTTP.Listen = fmt.Sprintf("127.0.0.1:%d", port)
	runBridge(t, cfg)
	return cfg
}

func TestConsoleListsTheChangesOfAKey(t *testing.T) {
	db := testkit.Postgres(t).PlainDatabase(t)
	testkit.Exec(t, db, "CREATE TABLE piers (id int PRIMARY KEY, name text, cost bigint)")
	b := open(t, startBridge(t, layerSettings, db), console.Options{})
	p := b.watch(t)
	p.awaitHealthy(t)
	testkit.Exec(t, db, "INSERT INTO piers VALUES (7), (8); DELETE FROM piers WHERE id = 7")
	var history struct {
		Events []struct {
			MsgID string `json:"msg_id"`
		}
	}
	testkit.Eventually(t, 20*time.Second, func() bool {
		b.call(t, "api/aggregate?name=piers/7", nil, &history)
		return len(history.Events) == 2
	}, "both changes are listed")
	var shown struct{ ID, State string }
	b.call(t, "api/explain?id="+url.QueryEscape(history.Events[0].MsgID), nil, &shown)
	if shown.ID != "7" || shown.State != "published" {
		t.Errorf("the first message is explained as %+v", shown)
	}
}
