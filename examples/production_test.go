package examples_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestTypeScriptConsumerInProduction(t *testing.T) {
	testkit.Long(t)
	installTypeScript(t)
	copied := copyAsReturns(t, "typescript/consumer.ts", "typescript/package.json")
	if err := os.Symlink(absolute(t, "typescript/node_modules"), filepath.Join(copied, "node_modules")); err != nil {
		t.Fatal(err)
	}
	inProduction(t, []string{"node"}, absolute(t, "typescript/consumer.ts"), copied+"/consumer.ts")
}

// copyAsReturns copies a consumer as a reader would, with another name and table. It returns the folder of the copy.
func copyAsReturns(t *testing.T, files ...string) string {
	t.Helper()
	folder := t.TempDir()
	rename := strings.NewReplacer(`"shipping"`, `"returns"`, "shop.parcels", "shop.returns")
	for _, file := range files {
		if err := os.WriteFile(filepath.Join(folder, filepath.Base(file)), []byte(rename.Replace(readText(t, file))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return folder
}

func readText(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// production is a shop whose two consumers, shipping and returns, share a database.
type production struct {
	url         string
	server      *testkit.NATSServer
	bridge      *testkit.Process
	interpreter []string
	scripts     []string
	running     []*testkit.Process
}

// inProduction tests what README.md says under that heading. Each step builds on the one before.
func inProduction(t *testing.T, interpreter []string, shipping, returns string) {
	t.Helper()
	p := &production{interpreter: interpreter, scripts: []string{shipping, returns}}
	p.url, p.server, p.bridge = startShop(t)
	testkit.Exec(t, p.url, "CREATE TABLE shop.returns (LIKE shop.parcels INCLUDING ALL)")
	p.upgradeTable(t)
	p.startBoth(t)
	p.order(t)
	p.skipBadEvent(t)
	p.loseConnections(t)
	p.loseConsumers(t)
	p.loseStream(t)
	p.pruneIDs(t)
}

func (p *production) start(t *testing.T, script string, env ...string) *testkit.Process {
	t.Helper()
	env = append(env, "DATABASE_URL="+p.url, "NATS_URL="+p.server.URL(), "PGAPPNAME=example")
	return testkit.Command(t, env, p.interpreter[0], slices.Concat(p.interpreter[1:], []string{script})...)
}

func (p *production) startBoth(t *testing.T) {
	t.Helper()
	p.running = []*testkit.Process{p.start(t, p.scripts[0]), p.start(t, p.scripts[1])}
}

func (p *production) wantBothEnded(t *testing.T) {
	t.Helper()
	cause := regexp.MustCompile(`consumer deleted|(consumer|stream) not found`)
	for _, consumer := range p.running {
		if code := consumer.Wait(t, startTimeout); code != 1 || !cause.MatchString(consumer.Log()) {
			t.Fatalf("exit code %d, want 1 and the cause: %s", code, consumer.Log())
		}
	}
}

// order places and pays an order, and waits until both consumers have sent every order once.
func (p *production) order(t *testing.T) {
	t.Helper()
	id := testkit.Value[string](t, p.url, "INSERT INTO shop.orders (customer, cents) VALUES ('Ada', 100) RETURNING id::text")
	for _, event := range []string{"OrderPlaced", "OrderPaid"} {
		testkit.Exec(t, p.url, "SELECT tidegate.emit('shop_order', $1, $2, '{}')", id, event)
	}
	const sent = `SELECT count(*) = (SELECT count(*) FROM shop.orders)
		FROM shop.parcels AS p JOIN shop.returns AS r USING (order_id) WHERE p.sent = 1 AND r.sent = 1`
	testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[bool](t, p.url, sent) }, "the orders up to %s are sent once", id)
}

// upgradeTable begins with the table of 0.5.0, which has an id that is a year old.
func (p *production) upgradeTable(t *testing.T) {
	t.Helper()
	testkit.Exec(t, p.url, `DROP TABLE shop.processed;
		CREATE TABLE shop.processed (msg_id text PRIMARY KEY, at timestamptz NOT NULL DEFAULT now());
		INSERT INTO shop.processed VALUES ('old', now() - interval '1 year')`)
	testkit.Exec(t, p.url, regexp.MustCompile("ALTER TABLE shop.processed[^`]*").FindString(readText(t, "../docs/upgrade.md")))
}

func (p *production) skipBadEvent(t *testing.T) {
	t.Helper()
	if _, err := p.server.JetStream(t).Publish(t.Context(), "outbox.shop_order.0", []byte("by hand")); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, p.url, "SELECT tidegate.emit('shop_order', '9999', 'OrderPaid', '{}')") // it has no parcel
	for _, consumer := range p.running {
		consumer.WaitLog(t, startTimeout, "it has no Nats-Msg-Id")
		consumer.WaitLog(t, startTimeout, "skip it: INSERT")
		testkit.Exec(t, p.url, regexp.MustCompile("INSERT .*").FindString(consumer.Log()))
	}
	p.order(t)
}

func (p *production) loseConnections(t *testing.T) {
	t.Helper()
	testkit.Exec(t, p.url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'example'")
	p.server.Restart(t)
	p.order(t)
}

func (p *production) loseConsumers(t *testing.T) {
	t.Helper()
	for _, name := range []string{"shipping", "returns"} {
		if err := p.server.JetStream(t).DeleteConsumer(t.Context(), "OUTBOX", name); err != nil {
			t.Fatal(err)
		}
	}
	p.wantBothEnded(t)
	p.startBoth(t)
	p.order(t)
}

func (p *production) loseStream(t *testing.T) {
	t.Helper()
	p.bridge.Signal(t, syscall.SIGTERM)
	p.bridge.Wait(t, startTimeout)
	if err := p.server.JetStream(t).DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	p.wantBothEnded(t)
	p.startBoth(t) // too early, as a supervisor does
	p.wantBothEnded(t)
	tidegate := testkit.PlainBinary(t)
	config := testkit.ConfigText(t, partitionsConfig, map[string]string{"PG": p.url, "NATS": p.server.URL()})
	if code, out := tidegate.Run(t, workTimeout, testkit.Call{Args: []string{"recover", "--yes"}, Config: config}); code != 0 {
		t.Fatalf("recover ended with %d: %s", code, out)
	}
	p.bridge = tidegate.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	p.startBoth(t)
	p.order(t)
}

// pruneIDs expects shipping to keep its ids for 10 days of the outbox, 5 of the stream and one more.
func (p *production) pruneIDs(t *testing.T) {
	t.Helper()
	testkit.Exec(t, p.url, `INSERT INTO shop.processed (consumer, msg_id, at)
		VALUES ('shipping', 'replayable', now() - interval '15.5 days'), ('returns', 'old', now() - interval '1 year')`)
	aged := func() string {
		return testkit.Value[string](t, p.url, `SELECT string_agg(consumer || '/' || msg_id, ' ' ORDER BY consumer, msg_id)
			FROM shop.processed WHERE at < now() - interval '1 day'`)
	}
	p.setMaxAge(t, 0)
	p.start(t, p.scripts[0], "OUTBOX_KEEP_DAYS=10").WaitLog(t, startTimeout, "has no max_age")
	if left := aged(); left != "returns/old shipping/old shipping/replayable" {
		t.Fatalf("ids were deleted although their events can come again; these are left: %s", left)
	}
	p.setMaxAge(t, 5*24*time.Hour)
	p.start(t, p.scripts[0], "OUTBOX_KEEP_DAYS=10")
	testkit.Eventually(t, startTimeout, func() bool { return aged() == "returns/old shipping/replayable" }, "only the old id of shipping is deleted")
}

func (p *production) setMaxAge(t *testing.T, age time.Duration) {
	t.Helper()
	js := p.server.JetStream(t)
	stream, err := js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxAge = age
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}
