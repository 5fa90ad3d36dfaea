package writers_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// contender is a database with the triggers of one program, or without any.
type contender struct {
	name string
	*database
}

// newContenders returns three databases on one server. prepare sets up the triggers, and undo leaves the first database with only the rest.
func newContenders(b *testing.B, postGIS bool, prepare func(*database), undo string) []contender {
	pg := testkit.Postgres(b, testkit.Conf("max_wal_size", "8GB"), testkit.Conf("autovacuum", "off"))
	today := testkit.PlainBinary(b)
	all := []contender{{name: "without"}, {name: "last"}, {name: "today"}}
	for i, program := range []*testkit.Program{today, testkit.Released(b, testkit.LastRelease(b), "tidegate"), today} {
		create := pg.PlainDatabase
		if postGIS {
			create = pg.Database
		}
		all[i].database = newDatabase(b, pg, create(b), program)
		prepare(all[i].database)
	}
	testkit.Exec(b, all[0].url, undo)
	return all
}

// compare measures a cost for the contenders in turn. It reports the median of each, and that of its ratios to the first.
func compare(b *testing.B, all []contender, unit string, cost func(*database) float64) {
	costs, ratios := make([][]float64, len(all)), make([][]float64, len(all))
	for round := range b.N {
		for i, c := range all {
			costs[i] = append(costs[i], cost(c.database))
			ratios[i] = append(ratios[i], costs[i][round]/costs[0][round])
		}
	}
	median := func(of []float64) float64 { return slices.Sorted(slices.Values(of))[len(of)/2] }
	b.ReportMetric(0, "ns/op")
	for i, c := range all {
		b.ReportMetric(median(costs[i]), unit+"/"+c.name)
		if i > 0 {
			b.ReportMetric(median(ratios[i]), "ratio/"+c.name)
		}
	}
	b.Logf("today's ratios: %.2f", ratios[2])
}

// seconds returns how long a statement takes.
func (d *database) seconds(sql string) float64 {
	conn := testkit.Connect(d.t, d.url)
	defer conn.Close(d.t.Context())
	began := time.Now()
	if _, err := conn.Exec(d.t.Context(), sql); err != nil {
		d.t.Fatal(err)
	}
	return time.Since(began).Seconds()
}

// cpuOf returns the milliseconds for which a process has run.
func cpuOf(b *testing.B, pid int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
	if err != nil {
		b.Fatal(err)
	}
	ns, _ := strconv.ParseFloat(strings.Fields(string(text))[0], 64)
	return ns / 1e6
}

const bulkEvents = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n %% 10000, 'Paid', '{}' FROM generate_series(1, %d) n"

// BenchmarkPolling measures what the triggers of the commit order cost. All contenders have the index of unpublished rows.
func BenchmarkPolling(b *testing.B) {
	all := newContenders(b, false, (*database).prepareForPolling,
		"DROP TRIGGER tidegate_commit_order ON outbox; DROP TRIGGER tidegate_commit_order_insert ON outbox")
	empty := func(d *database) { testkit.Exec(b, d.url, "TRUNCATE outbox; CHECKPOINT") }

	b.Run("FourSessions", func(b *testing.B) {
		script := filepath.Join(b.TempDir(), "event.sql")
		if err := os.WriteFile(script, []byte("\\set a random(1, 10000)\n"+insertEvents+"('order', :a, 'Paid', '{}')"), 0o600); err != nil {
			b.Fatal(err)
		}
		compare(b, all, "commits/s", func(d *database) float64 {
			empty(d)
			out := client(b, "", "pgbench", "--no-vacuum", "--protocol=prepared", "--client=4", "--jobs=2", "--time=3", "--file", script, d.url)
			rate, _ := strconv.ParseFloat(regexp.MustCompile(`tps = (\d+)`).FindStringSubmatch(out)[1], 64)
			return rate
		})
	})

	b.Run("OneStatement", func(b *testing.B) {
		compare(b, all, "rows/s", func(d *database) float64 {
			empty(d)
			return 100_000 / d.seconds(fmt.Sprintf(bulkEvents, 100_000))
		})
	})

	b.Run("FirstCommit", func(b *testing.B) {
		compare(b, all, "ms", func(d *database) (ms float64) {
			const connections = 20
			for range connections {
				conn := testkit.Connect(b, d.url)
				pid := int(conn.PgConn().PID())
				before := cpuOf(b, pid)
				if _, err := conn.Exec(b.Context(), insertEvents+"('order', '1', 'Paid', '{}')"); err != nil {
					b.Fatal(err)
				}
				_ = conn.Ping(b.Context()) // the process has slept since, so its time is counted
				ms += (cpuOf(b, pid) - before) / connections
				_ = conn.Close(b.Context())
			}
			return ms
		})
	})

	b.Run("Poller", func(b *testing.B) {
		compare(b, all, "ms", func(d *database) float64 {
			empty(d)
			testkit.Exec(b, d.url, fmt.Sprintf(bulkEvents, 400_000))
			return pollAll(b, d, 400_000)
		})
	})
}

// pollAll runs today's bridge until the stream has so many events, and returns the CPU time of its sessions.
func pollAll(b *testing.B, d *database, events uint64) (ms float64) {
	nats := testkit.NATS(b)
	defer nats.Stop(b)
	bridge := testkit.PlainBinary(b).Start(b, testkit.Call{Args: []string{"run"}, Config: pollingConfig(d.url, nats.URL())})
	defer bridge.Kill(b)
	js := nats.JetStream(b)
	testkit.Eventually(b, 10*time.Minute, func() bool {
		stream, err := js.Stream(b.Context(), "OUTBOX")
		return err == nil && stream.CachedInfo().State.Msgs >= events
	}, "all events are stored")
	for _, pid := range testkit.Column[int](b, d.url, "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'tidegate%'") {
		ms += cpuOf(b, pid)
	}
	return ms
}

// BenchmarkCapture measures what capture triggers cost.
func BenchmarkCapture(b *testing.B) {
	all := newContenders(b, true, func(d *database) {
		testkit.Exec(b, d.owner, "CREATE TABLE orders (id int PRIMARY KEY, state text, total numeric)")
		d.tidegate("migrate", "capture", "public.orders", "--columns", "id,state,total")
		d.tidegate("migrate", "capture", "public.features")
	}, `DROP FUNCTION tidegate."capture public.orders"(), tidegate."capture public.features"() CASCADE`)
	fill := func(d *database, sql string) {
		testkit.Exec(b, d.url, "BEGIN; SET LOCAL session_replication_role = replica; TRUNCATE orders, features, outbox, feature_outbox;"+sql+"; COMMIT")
		testkit.Exec(b, d.url, "VACUUM ANALYZE")
		testkit.Exec(b, d.url, "CHECKPOINT")
	}

	b.Run("Polygons", func(b *testing.B) {
		compare(b, all, "s", func(d *database) float64 {
			fill(d, `INSERT INTO features (id, geom) SELECT n, ST_SetSRID(ST_Multi(ST_Buffer(ST_MakePoint(5 + n % 317 * 0.03, 47 + n % 211 * 0.03), 0.0002, 4)), 4326)
				FROM generate_series(1, 100000) n`)
			return d.seconds("UPDATE features SET geom = ST_Translate(geom, 0.0001, 0), version = version + 1")
		})
	})
	for _, loop := range [][2]string{
		{"LoopOfInserts", "INSERT INTO orders VALUES (-n, 'new', n)"},
		{"LoopOfUpdates", "UPDATE orders SET state = 'paid' WHERE id = n"},
	} {
		b.Run(loop[0], func(b *testing.B) {
			compare(b, all, "s", func(d *database) float64 {
				fill(d, "INSERT INTO orders SELECT n, 'new', n FROM generate_series(1, 10000) n")
				return d.seconds("DO $$ BEGIN FOR n IN 1..10000 LOOP " + loop[1] + "; END LOOP; END $$")
			})
		})
	}
}
