package examples_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	httpToken    = "s3cret-token"
	parkedEvents = "SELECT count(*) FROM tidegate_inbox.parked"
)

// sender is a running examples/http.
type sender struct {
	*testkit.Process
	address string
}

func buildSender(t testing.TB) string {
	t.Helper()
	program := absolute(t, "../bin/test/tidegate-http") // linked again only after a change
	build(t, ".", "go", "build", "-ldflags=-s", "-o", program, "./http")
	return program
}

func startSender(t testing.TB, program string, env []string, args ...string) *sender {
	t.Helper()
	p := testkit.Command(t, env, program, append([]string{"-name", "shipping", "-create-tables", "-listen", "127.0.0.1:0"}, args...)...)
	p.WaitLog(t, startTimeout, "consumer active")
	return &sender{p, regexp.MustCompile(`"address":"([^"]+)"`).FindStringSubmatch(p.Log())[1]}
}

func (s *sender) get(t *testing.T, path string) string {
	t.Helper()
	response, err := http.Get("http://" + s.address + path)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// startEndpoint starts a script like endpoint.js. It returns the port, which it chooses if port is "0".
func startEndpoint(t testing.TB, script string, env []string, port string) (*testkit.Process, string) {
	t.Helper()
	p := testkit.Command(t, append([]string{"HOST=127.0.0.1", "PORT=" + port}, env...), "node", script)
	p.WaitLog(t, startTimeout, "}")
	return p, regexp.MustCompile(`"port":(\d+)`).FindStringSubmatch(p.Log())[1]
}

// recordingEndpoint returns a copy of endpoint.js that records each effect, without a key that would refuse a repeated one.
// For an event in the table poison, it catches an SQL error.
func recordingEndpoint(t *testing.T, url string) string {
	t.Helper()
	testkit.Exec(t, url, `CREATE TABLE effects (n serial, aggregate text, step int); CREATE TABLE poison (aggregate text, step int)`)
	folder := copyAsReturns(t, "typescript/package.json")
	if err := os.Symlink(absolute(t, "typescript/node_modules"), filepath.Join(folder, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return copyWith(t, folder, "typescript/dist/endpoint.js", "async function apply(db, event) {", `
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
	program := buildSender(t)
	buildTypeScript(t)
	url, server, _ := startShop(t)
	script := recordingEndpoint(t, url)
	env := []string{"DATABASE_URL=" + url, "NATS_URL=" + server.URL(), "INBOX_TOKEN=" + httpToken}
	endpoint, port := startEndpoint(t, script, env, "0")
	// The inbox then allows a handler 30 s, which the long outage exceeds.
	args := []string{"-url", "http://127.0.0.1:" + port + "/events", "-subjects", "outbox.shop_order.>", "-timeout", "5s", "-attempts", "1"}
	s := startSender(t, program, env, args...)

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
		killAtWork(s.Process) // the endpoint commits, and its answer is lost
		s = startSender(t, program, env, args...)
		drain(0)
		killAtWork(endpoint)
		began := time.Now()
		testkit.Eventually(t, workTimeout+outage, func() bool {
			if n := count(parkedEvents); n > 0 {
				t.Fatalf("the outage has parked %d events", n)
			}
			lasted := round > 0 || time.Since(began) >= outage
			return lasted && strings.Contains(s.get(t, "/readyz"), "waiting for the application: no connection")
		}, "the outage is reported")
		if metrics := s.get(t, "/metrics"); !strings.Contains(metrics, `inbox_http_waiting{consumer="shipping",stream="OUTBOX"} 1`) {
			t.Errorf("the metrics do not show the outage:\n%s", metrics)
		}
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

	for _, p := range []*testkit.Process{s.Process, endpoint} {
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
func wantFailingAlert(t *testing.T, s *sender, parked int) {
	t.Helper()
	var metrics string
	testkit.Eventually(t, workTimeout, func() bool {
		metrics = s.get(t, "/metrics")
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
