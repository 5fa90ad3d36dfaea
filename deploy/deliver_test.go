package deploy_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	consumerUnit       = "deploy/systemd/tidegate-deliver@.service"
	consumerDeployment = "deploy/kubernetes/deliver.yaml"
	// consumerName has a dash, which the specifier %I would turn into a slash.
	consumerName = "order-mail"
	bearerToken  = "bearer-of-the-test"
)

// TestDeployedConsumersDeliver runs each form of a consumer beside the bridge of docker-compose.yml.
func TestDeployedConsumersDeliver(t *testing.T) {
	in := startCompose(t)
	placeOrder(t, in.url, "4711")

	t.Run("compose", in.checkComposeConsumer)
	t.Run("systemd", in.checkConsumerUnit)
	t.Run("kubernetes", in.checkConsumerPods)
}

// checkComposeConsumer checks that the endpoint prints the order, and that the bridge's role can see the consumer.
func (in *composeSetup) checkComposeConsumer(t *testing.T) {
	address, service := freeAddress(t), project(t).Services["endpoint"]
	source := strings.Replace(service.Command[2], service.Volumes[0].Target, service.Volumes[0].Source, 1)
	if want := []string{"go", "run", service.Command[2], ":8080"}; !slices.Equal(service.Command, want) || filepath.Base(source) != "main.go" {
		t.Fatalf("the endpoint's command is %q", service.Command)
	}
	// go run would leave its child behind when it is killed.
	program := filepath.Join(t.TempDir(), "endpoint")
	if code := testkit.Command(t, nil, "go", "build", "-o", program, source).Wait(t, 5*time.Minute); code != 0 {
		t.Fatal("the endpoint cannot be built outside the module")
	}

	// Compose does not wait for the endpoint's build.
	call := in.call("deliver")
	replaceIn(call.Args, "endpoint:8080", address)
	testkit.Binary(t).Start(t, call).WaitReady(t, time.Minute)
	testkit.Command(t, nil, program, address).WaitLog(t, time.Minute, `received "OrderPlaced" for order "4711"`)

	list := in.call("tidegate")
	delete(list.Env, "TIDEGATE_CONFIG")
	list.Args, list.Config = []string{"consumers"}, in.config
	if code, out := testkit.Binary(t).Run(t, time.Minute, list); code != 0 || !strings.Contains(out, "shipping") {
		t.Errorf("tidegate consumers ended with %d:\n%s", code, out)
	}
}

// checkConsumerUnit checks that the secrets are not on the command line, and that a stop completes a request.
func (in *composeSetup) checkConsumerUnit(t *testing.T) {
	root, database, app := t.TempDir(), in.pg.PlainDatabase(t), newEndpoint(t)
	configureConsumer(t, root, database, in.nats, app)
	s := loadService(t, root, filepath.Base(consumerUnit), read(t, consumerUnit), consumerName)
	if line := strings.Join(s.command, " "); strings.Contains(line, bearerToken) || strings.Contains(line, "postgres://") {
		t.Errorf("every user can see a secret in %s", line)
	}

	consumer := testkit.Command(t, s.env, testkit.Binary(t).Path(), s.command[1:]...)
	app.expect(t, "4711", "Bearer "+bearerToken)
	consumer.Signal(t, syscall.SIGTERM)
	app.answer()
	if code := consumer.Wait(t, time.Minute); code != 0 {
		t.Errorf("the consumer exited with %d", code)
	}
	if got := testkit.Value[int](t, database, "SELECT count(*) FROM tidegate_inbox.processed WHERE consumer = $1", consumerName); got != 1 {
		t.Errorf("%d events are recorded, want 1", got)
	}
}

// checkConsumerPods checks a rollout: the new pod must become ready while the old one is active. The secret has no token.
func (in *composeSetup) checkConsumerPods(t *testing.T) {
	root, app := t.TempDir(), newEndpoint(t)
	writeSecret(t, root+"/etc/tidegate-secrets/postgres-url", in.pg.PlainDatabase(t))
	writeSecret(t, root+"/etc/tidegate/tidegate.yaml", strings.Replace(read(t, "deploy/kubernetes/tidegate.yaml"), "nats:4222", in.nats.Address(), 1))

	c := document[deployment](t, consumerDeployment).container(t)
	call := testkit.Call{Args: c.Args, Env: map[string]string{}}
	replaceIn(call.Args, "http://shipping:8080", app.url)
	replaceIn(call.Args, "/etc/", root+"/etc/")
	for _, e := range c.Env {
		if e.Name != "TIDEGATE_HTTP_LISTEN" {
			call.Env[e.Name] = strings.Replace(e.Value, "/etc/", root+"/etc/", 1)
		}
	}

	old := testkit.Binary(t).Start(t, call)
	app.expect(t, "4711", "")
	app.answer()

	// The new pod has the configuration that the chart gives a consumer.
	writeSecret(t, root+"/etc/tidegate/tidegate.yaml", "{outboxes: [], streams: [{name: OUTBOX}], nats: {url: '"+in.nats.URL()+"'}}")
	for _, pod := range []*testkit.Process{old, testkit.Binary(t).Start(t, call)} {
		pod.WaitReady(t, time.Minute)
		for _, path := range []string{"/livez", "/metrics"} {
			if status, body := pod.Get(t, path); status != http.StatusOK {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
	}
}

func TestAStopLeavesTimeForARequest(t *testing.T) {
	_, help := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"deliver", "--help"}})
	request, err := time.ParseDuration(match(t, `--timeout duration .*\(default (\w+)\)`, help))
	if err != nil {
		t.Fatal(err)
	}

	for place, text := range map[string]string{
		"systemd":    match(t, `(?m)^TimeoutStopSec=(.*)$`, read(t, consumerUnit)),
		"kubernetes": fmt.Sprint(document[deployment](t, consumerDeployment).Spec.Template.Spec.Grace, "s"),
		"compose":    project(t).Services["deliver"].Grace,
	} {
		if limit, err := time.ParseDuration(text); err != nil || limit < request+15*time.Second {
			t.Errorf("%s kills a consumer after %q, but a request may take %v, and must then be recorded", place, text, request)
		}
	}
}

func TestEveryUnitIsRestrictedLikeTheBridge(t *testing.T) {
	restrictions := func(unit string) string { return match(t, `(?s)\n(DynamicUser=.*)\nMemoryMax=`, read(t, unit)) }
	for _, unit := range units[1:] {
		if restrictions(unit) != restrictions(units[0]) {
			t.Errorf("%s has other restrictions than the bridge", unit)
		}
	}
}

// exampleFlags returns the flags that docs/deploy.md gives the unit.
func exampleFlags(t *testing.T) string {
	t.Helper()
	return match(t, `(?m)^FLAGS=(.*)$`, read(t, "docs/deploy.md"))
}

// configureConsumer writes the unit's two files below root, as docs/deploy.md describes.
func configureConsumer(t *testing.T, root, database string, nats *testkit.NATSServer, app *endpoint) {
	t.Helper()
	flags := strings.NewReplacer("http://127.0.0.1:8080", app.url, "nats://nats.example:4222", nats.URL()).Replace(exampleFlags(t))
	dir := filepath.Join(root, "etc/tidegate/deliver", consumerName)
	writeSecret(t, dir+"/postgres_url", database+"\n")
	writeSecret(t, dir+"/environment", "FLAGS="+flags+"\nINBOX_TOKEN="+bearerToken+"\n")
}

// endpoint is an application whose answers the test releases one by one.
type endpoint struct {
	url      string
	requests chan http.Header
	answers  chan struct{}
}

func newEndpoint(t *testing.T) *endpoint {
	t.Helper()
	e := &endpoint{requests: make(chan http.Header, 100), answers: make(chan struct{}, 100)}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /events", func(_ http.ResponseWriter, r *http.Request) {
		e.requests <- r.Header
		select {
		case <-e.answers:
		case <-t.Context().Done():
		}
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	e.url = server.URL
	return e
}

// expect waits for the next event, which must be about this order.
func (e *endpoint) expect(t *testing.T, order, authorization string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return len(e.requests) > 0 }, "order %s reaches the endpoint", order)
	if got := <-e.requests; got.Get("Tidegate-Aggregate-Id") != order || got.Get("Authorization") != authorization {
		t.Errorf("got %v, want order %s with the authorization %q", got, order, authorization)
	}
}

// answer accepts one event.
func (e *endpoint) answer() { e.answers <- struct{}{} }

func placeOrder(t *testing.T, database, order string) {
	t.Helper()
	testkit.Exec(t, database, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'OrderPlaced', '{}')", order)
}

func freeAddress(t *testing.T) string {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", port)
}

func replaceIn(args []string, old, replacement string) {
	for i, arg := range args {
		args[i] = strings.Replace(arg, old, replacement, 1)
	}
}

// match returns the first group of a pattern's first match.
func match(t *testing.T, pattern, text string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in:\n%s", pattern, text)
	}
	return m[1]
}

// writeSecret writes a file that only its owner can read, and creates its folders.
func writeSecret(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
