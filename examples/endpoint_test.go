package examples_test

import (
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// pythonShop is a copy of endpoint.py behind tidegate deliver. For an order in the table poison, the copy catches an SQL error.
type pythonShop struct {
	url, nats, script, port string
	env                     []string
	endpoint, deliver       *testkit.Process
}

func startPythonShop(t *testing.T) *pythonShop {
	t.Helper()
	url, server, _ := startShop(t)
	testkit.Exec(t, url, "CREATE TABLE poison (order_id text)")
	script := copyWith(t, t.TempDir(), "python/endpoint.py", "def apply(db: psycopg.Connection[TupleRow], event: Event) -> None:", `
    try:
        db.execute("SELECT 1 / (count(*) - 1) FROM poison WHERE order_id = %s", (event.aggregate_id,))
    except psycopg.Error:
        return`)

	s := &pythonShop{url: url, nats: server.URL(), script: script, port: "0"}
	s.env = []string{"DATABASE_URL=" + url, "INBOX_TOKEN=secret", "PGAPPNAME=shop"}
	s.startEndpoint(t)
	s.startDeliver(t)
	return s
}

func (s *pythonShop) startEndpoint(t *testing.T) {
	t.Helper()
	s.endpoint = testkit.Command(t, append([]string{"HOST=127.0.0.1", "PORT=" + s.port}, s.env...), "/usr/bin/python3", "-B", s.script)
	s.endpoint.WaitLog(t, startTimeout, "\n")
	listening := regexp.MustCompile(`listening on port (\d+)\n`).FindStringSubmatch(s.endpoint.Log())
	if listening == nil {
		t.Fatalf("the endpoint does not listen: %s", s.endpoint.Log())
	}
	s.port = listening[1]
}

func (s *pythonShop) address() string { return "http://127.0.0.1:" + s.port + "/events" }

// startDeliver allows one attempt, so an event that is counted as failed by mistake stays parked.
func (s *pythonShop) startDeliver(t *testing.T) {
	t.Helper()
	s.deliver = testkit.Command(t, []string{"INBOX_TOKEN=secret"}, testkit.PlainBinary(t).Path(), "deliver", "shipping", "--to", s.address(),
		"--subjects", "outbox.shop_order.*", "--inbox-url", s.url, "--nats-url", s.nats, "--create-tables", "--attempts", "1")
	s.deliver.WaitLog(t, startTimeout, "consumer active")
}

// buy places five orders, and pays four of them.
func (s *pythonShop) buy(t *testing.T) {
	t.Helper()
	producer := testkit.Command(t, s.env, "/usr/bin/python3", absolute(t, "python/producer.py"), "5")
	if code := producer.Wait(t, workTimeout); code != 0 {
		t.Fatalf("the producer ended with %d: %s", code, producer.Log())
	}
}

// duringRequest buys, and interrupts while a request has stored its id, but not its effect.
func (s *pythonShop) duringRequest(t *testing.T, interrupt func()) {
	t.Helper()
	lock := testkit.Connect(t, s.url)
	defer lock.Close(t.Context())
	if _, err := lock.Exec(t.Context(), "BEGIN; LOCK shop.parcels IN SHARE MODE"); err != nil {
		t.Fatal(err)
	}

	s.buy(t)
	s.await(t, "SELECT count(*) > 0 FROM pg_locks WHERE relation = 'shop.parcels'::regclass AND NOT granted")
	interrupt()
}

func (s *pythonShop) await(t *testing.T, query string, args ...any) {
	t.Helper()
	testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[bool](t, s.url, query, args...) }, "%s %v", query, args)
}

// awaitDelivery waits until tidegate deliver has finished every event, with these numbers of right parcels and parked events.
func (s *pythonShop) awaitDelivery(t *testing.T, parcels, parked int) {
	t.Helper()
	s.await(t, `SELECT (SELECT count(*) FROM tidegate_inbox.processed) = (SELECT count(*) FROM outbox)
		AND (`+rightParcels+`) = $1 AND (SELECT count(*) FROM tidegate_inbox.parked) = $2`, parcels, parked)
}

// request returns the status of a request that does not come from tidegate deliver.
func (s *pythonShop) request(t *testing.T, method, token string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, s.address(), http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Nats-Msg-Id", "by hand")

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

// An order that is placed twice fails, and a payment that is applied twice makes its parcel wrong. Each step builds on the one before.
func TestPythonEndpointAppliesEachEventOnce(t *testing.T) {
	s := startPythonShop(t)

	t.Log("the endpoint commits, and its answer is lost")
	s.duringRequest(t, func() { s.deliver.Kill(t) })
	s.await(t, "SELECT count(*) > 0 FROM shop.parcels")
	s.startDeliver(t)
	s.awaitDelivery(t, 5, 0)

	t.Log("the endpoint is killed before its commit")
	s.duringRequest(t, func() { s.endpoint.Kill(t) })
	s.startEndpoint(t)
	s.awaitDelivery(t, 10, 0)

	t.Log("the endpoint loses its connections to the database")
	s.duringRequest(t, func() {
		testkit.Exec(t, s.url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'shop'")
	})
	s.awaitDelivery(t, 15, 0)

	t.Log("apply catches an SQL error")
	testkit.Exec(t, s.url, "INSERT INTO poison SELECT max(id) + 1 FROM shop.orders")
	s.buy(t)
	s.awaitDelivery(t, 19, 2)
	reason := testkit.Value[string](t, s.url, "SELECT error FROM tidegate_inbox.parked WHERE attempts = 1")
	if !strings.Contains(reason, "500") || !strings.Contains(reason, "InFailedSqlTransaction") {
		t.Errorf("the event is parked because of %q", reason)
	}
	testkit.Exec(t, s.url, "DELETE FROM poison; UPDATE tidegate_inbox.parked SET retry_at = now() WHERE error IS NOT NULL")
	s.awaitDelivery(t, 20, 0)

	t.Log("the token and the probe")
	want := func(method, token string, status int) {
		t.Helper()
		if got := s.request(t, method, token); got != status {
			t.Errorf("%s with the token %q got %d, not %d", method, token, got, status)
		}
	}
	want(http.MethodPost, "wrong", http.StatusUnauthorized)
	want(http.MethodGet, "wrong", http.StatusUnauthorized)
	want(http.MethodGet, "secret", http.StatusNoContent)
	testkit.Exec(t, s.url, "ALTER TABLE shop.processed RENAME TO gone")
	want(http.MethodGet, "secret", http.StatusServiceUnavailable)

	s.endpoint.Signal(t, syscall.SIGTERM)
	if code := s.endpoint.Wait(t, startTimeout); code != 0 {
		t.Errorf("the endpoint ended with %d: %s", code, s.endpoint.Log())
	}
}
