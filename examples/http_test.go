package examples_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	httpToken    = "s3cret-token"
	parkedEvents = "SELECT count(*) FROM tidegate_inbox.parked"
)

// startDeliver starts tidegate deliver for the endpoint at a port.
func startDeliver(t testing.TB, url, natsURL, port string, flags ...string) *testkit.Process {
	t.Helper()
	args := []string{"deliver", "shipping", "--to", "http://127.0.0.1:" + port + "/events", "--inbox-url", url, "--nats-url", natsURL, "--create-tables"}
	p := testkit.PlainBinary(t).Start(t, testkit.Call{Args: append(args, flags...), Env: map[string]string{"INBOX_TOKEN": httpToken}})
	p.WaitLog(t, startTimeout, "consumer active")
	return p
}

// startEndpoint starts a script like endpoint.ts. It returns the port, which it chooses if port is "0".
func startEndpoint(t testing.TB, script string, env []string, port string) (*testkit.Process, string) {
	t.Helper()
	p := testkit.Command(t, append([]string{"HOST=127.0.0.1", "PORT=" + port}, env...), "node", script)
	p.WaitLog(t, startTimeout, "}")
	return p, regexp.MustCompile(`"port":(\d+)`).FindStringSubmatch(p.Log())[1]
}

// recordingEndpoint returns a copy of endpoint.ts that records each effect, without a key that would refuse a repeated one.
// For an event in the table poison, it catches an SQL error.
func recordingEndpoint(t *testing.T, url string) string {
	t.Helper()
	testkit.Exec(t, url, `CREATE TABLE effects (n serial, aggregate text, step int); CREATE TABLE poison (aggregate text, step int)`)
	folder := copyAsReturns(t, "typescript/package.json")
	if err := os.Symlink(absolute(t, "typescript/node_modules"), filepath.Join(folder, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return copyWith(t, folder, "typescript/endpoint.ts", "async function apply(db: pg.PoolClient, event: OutboxEvent): Promise<void> {", `
		const effect = [event.aggregateId, JSON.parse(event.body).step];
		await db.query("INSERT INTO effects (aggregate, step) VALUES ($1, $2)", effect);
		await db.query("SELECT 1 / (count(*) - 1) FROM poison WHERE aggregate = $1 AND step = $2", effect).catch(() => {});`)
}

func TestThroughHTTPWithManyKillsAndAnOutageOfAMinute(t *testing.T) {
	testkit.Long(t)
	throughHTTP(t, 3, time.Minute)
}

func TestThroughHTTPEachEventTakesEffectOnceAndInOrder(t *testing.T) { throughHTTP(t, 1, 0) }

func throughHTTP(t *testing.T, kills int, outage time.Duration) {
	t.Helper()
	const aggregates, stepsAtOnce = 10, 20
	installTypeScript(t)
	url, server, _ := startShop(t)
	script := recordingEndpoint(t, url)
	env := []string{"DATABASE_URL=" + url, "NATS_URL=" + server.URL(), "INBOX_TOKEN=" + httpToken}
	endpoint, port := startEndpoint(t, script, env, "0")
	// The inbox then allows a handler 30 s, which the long outage exceeds.
	flags := []string{"--subjects", "outbox.shop_order.>", "--timeout", "5s", "--attempts", "1"}
	s := startDeliver(t, url, server.URL(), port, flags...)

	steps := 0
	count := func(query string) int { return testkit.Value[int](t, url, query) }
	applied := func() int { return count("SELECT count(*) FROM effects") }
	emit := func() {
		testkit.Exec(t, url, `SELECT tidegate.emit('shop_order', (i % $1)::text, 'Step', jsonb_build_object('step', $2 + i / $1 + 1))
			FROM generate_series(0, $1::int * $3::int - 1) AS i`, aggregates, steps, stepsAtOnce)
		steps += stepsAtOnce
	}
	// killAtWork kills a process while a request is under way.
	killAtWork := func(p *testkit.Process) {
		lock := testkit.Connect(t, url)
		if _, err := lock.Exec(t.Context(), "BEGIN; LOCK effects IN SHARE MODE"); err != nil {
			t.Fatal(err)
		}
		emit()
		const blocked = "SELECT count(*) FROM pg_locks WHERE relation = 'effects'::regclass AND NOT granted"
		testkit.Eventually(t, workTimeout, func() bool { return count(blocked) > 0 }, "a request is under way")
		p.Kill(t)
		lock.Close(t.Context())
	}
	drain := func(waiting int) {
		testkit.Drain(t, workTimeout, func() int { return max(0, aggregates*steps-waiting-applied()) }, "the events are applied")
	}
	for round := range kills {
		killAtWork(s) // the endpoint commits, and its answer is lost
		s = startDeliver(t, url, server.URL(), port, flags...)
		drain(0)
		killAtWork(endpoint)
		began := time.Now()
		testkit.Eventually(t, workTimeout+outage, func() bool {
			if n := count(parkedEvents); n > 0 {
				t.Fatalf("the outage has parked %d events", n)
			}
			lasted := round > 0 || time.Since(began) >= outage
			_, metrics := s.Get(t, "/metrics")
			return lasted && regexp.MustCompile(`(?m)^tidegate_deliver_waiting\{cause="`+receiver.Unreachable+`".*\} 1$`).MatchString(metrics)
		}, "the outage is reported")
		endpoint, _ = startEndpoint(t, script, env, port)
		drain(0)
	}
	wantFailingAlert(t, s, 0)

	testkit.Exec(t, url, "INSERT INTO poison VALUES ('3', $1)", steps+1)
	emit()
	drain(stepsAtOnce)
	testkit.Eventually(t, workTimeout, func() bool { return count(parkedEvents) == stepsAtOnce }, "the poisoned aggregate waits")
	wantFailingAlert(t, s, 1)
	config := testkit.ConfigText(t, partitionsConfig, map[string]string{"PG": url, "NATS": server.URL()})
	consumers := func(args ...string) (int, string) {
		return testkit.PlainBinary(t).Run(t, workTimeout, testkit.Call{Args: append([]string{"consumers"}, args...), Config: config})
	}
	if _, out := consumers("show", "shipping"); !strings.Contains(out, "POST got 500") {
		t.Errorf("consumers show does not give the reason: %s", out)
	}
	testkit.Exec(t, url, "DELETE FROM poison")
	if code, out := consumers("retry", "shipping", "--all"); code != 0 {
		t.Fatalf("consumers retry ended with %d: %s", code, out)
	}
	drain(0)
	wantFailingAlert(t, s, 0)

	for _, p := range []*testkit.Process{s, endpoint} {
		p.Signal(t, syscall.SIGTERM)
		if code := p.Wait(t, startTimeout); code != 0 {
			t.Errorf("exit code %d: %s", code, p.Log())
		}
	}
	const misplaced = "SELECT count(*) FROM (SELECT step, row_number() OVER (PARTITION BY aggregate ORDER BY n) FROM effects) AS e WHERE step <> row_number"
	if wrong := count(misplaced); wrong > 0 || applied() != aggregates*steps {
		t.Errorf("%d events had %d effects, and %d are out of order", aggregates*steps, applied(), wrong)
	}
}

// wantFailingAlert waits until the metrics count the parked events. It then expects the shipped rules to fire as many alerts
// if all metrics stay as they are for 20 minutes.
func wantFailingAlert(t *testing.T, s *testkit.Process, parked int) {
	t.Helper()
	var metrics string
	testkit.Eventually(t, workTimeout, func() bool {
		_, metrics = s.Get(t, "/metrics")
		return strings.Contains(metrics, fmt.Sprintf("tidegate_inbox_parked_events{consumer=\"shipping\",stream=\"OUTBOX\"} %d\n", parked))
	}, "the metrics count %d parked events", parked)
	var series strings.Builder
	for _, sample := range regexp.MustCompile(`(?m)^(\w+\{.*\}) (\S+)$`).FindAllStringSubmatch(metrics, -1) {
		fmt.Fprintf(&series, "      - {series: '%s', values: '%s'}\n", sample[1], strings.TrimSpace(strings.Repeat(sample[2]+" ", 21)))
	}
	file := filepath.Join(t.TempDir(), "alert.yml")
	text := fmt.Sprintf(`rule_files: [%q]
tests:
  - interval: 1m
    input_series:
%s    promql_expr_test:
      - expr: count(ALERTS{alertname="TidegateConsumerFailing", alertstate="firing", consumer="shipping"}) or vector(0)
        eval_time: 20m
        exp_samples: [{labels: "{}", value: %d}]
`, absolute(t, "../deploy/prometheus/tidegate.rules.yml"), &series, parked)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	build(t, ".", absolute(t, "../bin/tools/promtool"), "test", "rules", file)
}
