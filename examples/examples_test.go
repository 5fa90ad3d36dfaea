// Package examples_test runs the examples as their readers do: against the servers of `tidegate demo`, at the addresses that it prints.
// It needs Node.js with npm, and psycopg, which `make setup` installs.
package examples_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	startTimeout = time.Minute
	workTimeout  = 2 * time.Minute
)

// demo is a running `tidegate demo`.
type demo struct {
	process *testkit.Process
	url     string // of the database
	nats    string
	env     []string // the variables that the demo tells its reader to export
}

func startDemo(t *testing.T) *demo {
	t.Helper()
	d := &demo{process: testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"demo", "--duration", "0", "--rate", "20"}})}
	d.process.WaitLog(t, startTimeout, "Ctrl-C stops early")
	export := regexp.MustCompile(`export (DATABASE_URL)='(.*)' (NATS_URL)='(.*)'`).FindStringSubmatch(d.process.Log())
	if export == nil {
		t.Fatal("the demo does not print its addresses")
	}
	d.url, d.nats, d.env = export[2], export[4], []string{export[1] + "=" + export[2], export[3] + "=" + export[4]}
	tables, err := os.ReadFile("tables.sql")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, d.url, string(tables))
	return d
}

func (d *demo) jetStream(t *testing.T) jetstream.JetStream {
	t.Helper()
	conn, err := nats.Connect(d.nats)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// stop ends the demo, which then compares its outbox with the stream.
func (d *demo) stop(t *testing.T) {
	t.Helper()
	d.process.Signal(t, syscall.SIGINT)
	if code := d.process.Wait(t, workTimeout); code != 0 {
		t.Errorf("the demo exited with code %d: outbox and stream differ", code)
	}
}

// start runs an example until the test kills it, or ends.
func (d *demo) start(t *testing.T, command []string) *testkit.Process {
	t.Helper()
	return testkit.Command(t, d.env, command[0], command[1:]...)
}

// build runs a command that prepares an example, in its folder.
func build(t testing.TB, folder, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = folder
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
}

// installTypeScript installs the packages of the examples in TypeScript, once for all tests.
func installTypeScript(t testing.TB) {
	t.Helper()
	if !typeScriptInstalled {
		build(t, "typescript", "npm", "ci", "--no-audit", "--no-fund")
		typeScriptInstalled = true
	}
}

// typeScriptInstalled belongs to tests that do not run in parallel.
var typeScriptInstalled bool

func absolute(t testing.TB, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Three producers write 210 orders. Every fifth payment is rolled back. Both consumers are killed while they work.
func TestEveryOrderIsBilledAndSentOnceAndInOrder(t *testing.T) {
	bin := t.TempDir()
	build(t, ".", "go", "build", "-o", bin, "./shop/...")
	installTypeScript(t)
	d := startDemo(t)

	consumers := map[string][]string{
		"shop.invoices": {filepath.Join(bin, "billing")},
		"shop.parcels":  {"node", absolute(t, "typescript/consumer.ts")},
	}
	running := map[string]*testkit.Process{}
	for table, command := range consumers {
		running[table] = d.start(t, command)
	}
	var producers []*testkit.Process
	for _, command := range [][]string{
		{filepath.Join(bin, "orders"), "70"},
		{"node", absolute(t, "typescript/producer.ts"), "70"},
		{"/usr/bin/python3", absolute(t, "python/producer.py"), "70"},
	} {
		producers = append(producers, d.start(t, command))
	}
	for table, command := range consumers {
		written := func() bool { return testkit.Value[int](t, d.url, "SELECT count(*) FROM "+table) >= 10 }
		testkit.Eventually(t, startTimeout, written, "%s is written", table)
		running[table].Kill(t)
		if table == "shop.parcels" { // without its consumer in JetStream it receives every event again
			if err := d.jetStream(t).DeleteConsumer(t.Context(), "OUTBOX", "shipping"); err != nil {
				t.Fatal(err)
			}
		}
		running[table] = d.start(t, command)
	}
	for _, p := range producers {
		if code := p.Wait(t, workTimeout); code != 0 || strings.Count(p.Log(), "declined") != 14 {
			t.Fatalf("a producer exited with code %d: %s", code, p.Log())
		}
	}

	// Each payment adds to paid and sent. So an event that is applied twice shows.
	const unfinished = `SELECT count(*) FROM shop.orders AS o
		LEFT JOIN shop.invoices AS i ON i.order_id = o.id LEFT JOIN shop.parcels AS p ON p.order_id = o.id
		WHERE (i.cents, i.paid, p.sent) IS DISTINCT FROM (o.cents, o.cents * (o.state = 'paid')::int, (o.state = 'paid')::int)`
	testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[int](t, d.url, unfinished) == 0 }, "every order is billed and sent")
	testkit.Exec(t, d.url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user AND pid <> pg_backend_pid()") // as a restart does
	running["shop.parcels"].WaitLog(t, startTimeout, "PostgreSQL: ")
	for table, p := range running {
		p.Signal(t, syscall.SIGTERM)
		if code := p.Wait(t, startTimeout); code != 0 {
			t.Errorf("the writer of %s exited with code %d", table, code)
		}
	}
	for query, want := range map[string]int{
		"SELECT count(*) FROM shop.orders":                                210,
		"SELECT count(*) FROM shop.orders WHERE state = 'paid'":           168,
		"SELECT count(*) FROM shop.invoices":                              210,
		"SELECT count(*) FROM shop.parcels":                               210,
		"SELECT count(*) FROM shop.processed":                             378,
		"SELECT count(*) FROM tidegate_inbox.parked":                      0,
		"SELECT count(*) FROM outbox WHERE aggregate_type = 'shop_order'": 378,
		"SELECT count(*) FROM shop.invoices WHERE paid NOT IN (0, cents)": 0,
		"SELECT count(*) FROM shop.parcels WHERE sent NOT IN (0, 1)":      0,
	} {
		if got := testkit.Value[int](t, d.url, query); got != want {
			t.Errorf("%s: %d, not %d", query, got, want)
		}
	}
	d.stop(t)
}

func TestChangedTilesAreDeletedFromTheCache(t *testing.T) {
	bin := t.TempDir()
	build(t, ".", "go", "build", "-o", bin, "./tiles")
	d := startDemo(t)
	cache := t.TempDir()
	tile := func(zoom, column, row int) string {
		path := filepath.Join(cache, fmt.Sprintf("%d/%d/%d.png", zoom, column, row))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	inside, overview, elsewhere := tile(14, 8788, 5382), tile(12, 2197, 1345), tile(14, 8299, 5636)
	p := d.start(t, []string{filepath.Join(bin, "tiles"), "-bbox", "13.0,52.3,13.8,52.7", cache})
	p.WaitLog(t, startTimeout, "following")
	for _, place := range []string{"2.3522 48.8566", "13.10 52.40"} { // the first is not in the area
		testkit.Exec(t, d.url, `WITH f AS (INSERT INTO features (geom) VALUES (ST_GeomFromText($1, 4326)) RETURNING id, version)
			INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, version, 'created' FROM f`, "POINT("+place+")")
	}
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	testkit.Eventually(t, startTimeout, func() bool { return !exists(inside) && !exists(overview) }, "the tiles of the changed place are deleted")
	// The feature moves to Berlin: the tile that it leaves is deleted too.
	left := tile(14, 8788, 5382)
	db := testkit.Connect(t, d.url)
	err := pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) error {
		f := outbox.Feature{Type: "moved"}
		if err := tx.QueryRow(t.Context(), "SELECT id FROM features WHERE geom = 'SRID=4326;POINT(13.1 52.4)'").Scan(&f.ID); err != nil {
			return err
		}
		return outbox.WriteFeature(t.Context(), tx, &f, func() error {
			_, err := tx.Exec(t.Context(), "UPDATE features SET geom = 'SRID=4326;POINT(13.4050 52.5200)', version = version + 1 WHERE id = $1", f.ID)
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, startTimeout, func() bool { return !exists(left) }, "the tile that a feature leaves is deleted")
	if !exists(elsewhere) {
		t.Error("a tile outside of the area was deleted")
	}
	p.Signal(t, syscall.SIGTERM)
	if code := p.Wait(t, startTimeout); code != 0 {
		t.Errorf("tiles exited with code %d", code)
	}
	d.stop(t)
}
