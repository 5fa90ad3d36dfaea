package docs_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// TestFirstWeekNeedsNoSuperuser runs the example of providers.md. Where a command is refused, it does what that command has printed.
// SEEDS is the number of other databases and NATS servers on which it does so.
func TestFirstWeekNeedsNoSuperuser(t *testing.T) {
	t.Parallel()
	type drawn struct {
		Database circumstances
		NATS     natsCircumstances
	}
	weeks := map[string]drawn{"example": {circumstances{Administrator: grantsMembership, AppOwnsTables: true}, natsCircumstances{Layout: oneServer}}}

	seeds, err := strconv.Atoi(os.Getenv("SEEDS"))
	if err != nil {
		seeds = testkit.Repeats(2, 16)
	}
	for seed := 1; seed <= seeds; seed++ {
		weeks[fmt.Sprint("seed ", seed)] = drawn{drawCircumstances(seed), drawNATS(seed)}
	}

	for name, c := range weeks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Logf("%+v", c)
			w := newWeek(t, c.Database, c.NATS)
			w.publishFirstEvents()
			w.acknowledgeFirstEvents()
			w.deliverAndWatch()
			w.replaceLostSlot()
			w.deleteOldRows()
			w.rotateNATSCredentials()
			w.discardParkedRow()
			w.seeConsumerFallBehind()
			w.startAfresh()
			w.addTable()
			w.uninstall()
		})
	}
}

// week is a user with a managed database, a shell and the page.
type week struct {
	*service

	sh   *shell
	nats *natsService
	js   jetstream.JetStream
	page string

	// first is the command that has written the configuration, and grants the one that runs its SQL.
	first, grants string
	// printed is the output of the last command that has ended.
	printed string
	// running has the commands that do not end, and addresses their HTTP ports, by the word after tidegate.
	running   map[string]*testkit.Process
	addresses map[string]string
	// delivered has the bodies that the application has received, by their ids.
	delivered sync.Map
}

func newWeek(t *testing.T, c circumstances, n natsCircumstances) *week {
	t.Helper()
	w := &week{
		service: startService(t, c), sh: newShell(t), nats: startNATS(t, n),
		running: map[string]*testkit.Process{}, addresses: map[string]string{},
	}
	w.js = w.nats.store.JetStream(t)
	for _, command := range []string{"run", "monitor", "deliver"} {
		port, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		w.addresses[command] = fmt.Sprint("127.0.0.1:", port)
	}

	application := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil && r.Method == http.MethodPost {
			w.delivered.Store(r.Header.Get("Tidegate-Id"), string(body))
		}
		answer.WriteHeader(http.StatusNoContent)
	}))
	t.Cleanup(application.Close)

	w.sh.env = []string{
		"ADMIN_URL=" + w.loginAt(w.endpoint, "admin"), "APP_URL=" + w.loginAt(w.endpoint, w.application), "NATS_URL=" + w.nats.url,
		"TIDEGATE_HTTP_LISTEN=" + w.addresses["run"],
	}
	if w.nats.domain != "" {
		w.sh.env = append(w.sh.env, "TIDEGATE_NATS_JETSTREAM_DOMAIN="+w.nats.domain)
	}
	w.page = strings.NewReplacer(
		"http://127.0.0.1:8080", application.URL,
		"$ tidegate init --sql", "$ tidegate init --sql"+c.Brand.flag(),
		"--password-file tidegate.password", "--password-file tidegate.password"+c.Brand.flag(),
		"127.0.0.1:9465", w.addresses["monitor"],
		"postgres://tidegate_maintain@db.example.com/app?sslmode=require", w.loginAt(w.endpoint, "tidegate_maintain"),
	).Replace(read(t, "providers.md"))
	return w
}

// commandsUnder returns the commands of a section, which must be so many.
func commandsUnder(t *testing.T, page, heading string, want int) (commands []string) {
	t.Helper()
	section := submatch(`(?s)\n#+ `+heading+`\n(.*?)\n#`, page)
	for _, m := range regexp.MustCompile(`(?m)^\$ (.*)`).FindAllStringSubmatch(section, -1) {
		commands = append(commands, m[1])
	}
	if len(commands) != want {
		t.Fatalf("want %d commands under %q: %q", want, heading, commands)
	}
	return commands
}

func (w *week) publishFirstEvents() {
	commands := commandsUnder(w.t, w.page, "Publish the first events", 4)
	w.first, w.grants = commands[0], commands[1]
	if w.Polls {
		w.first += " --source-kind poll"
	}

	w.write("30 days")
	w.do(w.first)
	if n := strings.Count(w.printed, "permission denied for table outbox"); n > 1 {
		w.t.Errorf("init says %d times that it may not read the outbox", n)
	}
	testkit.AddNoColumn(w.t, filepath.Join(w.sh.dir, "tidegate.yaml"))
	w.do(w.grants)
	w.restrict()
	if !w.SkipsDoctor {
		w.do(commands[2])
	}
	w.do(commands[3])
	w.write("0")
	w.audit()
	w.checkRuleWasUsed()
	w.checkReplicas()
}

func (w *week) deliverAndWatch() {
	before := len(w.pg.Log())
	for _, line := range commandsUnder(w.t, w.page, "Deliver and watch them", 5) {
		w.do(strings.ReplaceAll(line, "TO tidegate", "TO "+w.bridgeRole()))
	}
	w.awaitDelivery()

	for _, denial := range leastprivilege.Denials(w.pg.Log()[before:], "tidegate") {
		if !strings.Contains(denial, "tidegate_inbox") { // the monitor starts before that grant
			w.t.Errorf("the advised privileges do not suffice: %s", denial)
		}
	}
}

// replaceLostSlot is an ordinary outage for a source that polls.
func (w *week) replaceLostSlot() {
	w.stop("run")
	w.write("0")
	testkit.DropSlots(w.t, w.provider)

	for _, line := range commandsUnder(w.t, w.page, "Replace a lost slot", 3) {
		w.do(line)
	}
	w.write("0")
	w.audit()
	w.awaitDelivery()
}

func (w *week) deleteOldRows() {
	commands := commandsUnder(w.t, w.page, "Delete old rows", 4)
	w.do(commands[0])
	w.do(commands[1])

	if role := w.bridgeRole(); role == w.owner {
		w.do("tidegate maintain")
	} else {
		named := strings.NewReplacer("tidegate_maintain", role+"_maintain")
		if w.Brand != heroku { // which has chosen the password
			w.do(regexp.MustCompile(`'\\password (\w+)'`).ReplaceAllString(named.Replace(commands[2]), `"ALTER ROLE $1 PASSWORD 'hunter2'"`))
		}
		w.do(named.Replace(commands[3]))
	}

	for _, table := range []string{"outbox", "feature_outbox"} {
		if !w.holds("count(*) = 9 AND min(created_at) > now() - interval '1 day' FROM " + table) {
			w.t.Errorf("%s does not have just its nine new rows", table)
		}
	}
}

func (w *week) startAfresh() {
	for command := range w.running {
		w.stop(command)
	}
	w.provide("SET LOCAL ROLE " + w.owner + "; DROP TABLE outbox, feature_outbox, features;" + w.tables())
	w.write("0")

	const reset = `tidegate remove --reset --admin-url "$ADMIN_URL"`
	w.do(reset)
	w.do(reset + " --yes app --force")
	w.do("tidegate run")
	w.write("0")
	w.audit()

	if !w.holds("EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'of_another')") {
		w.t.Error("the slot of another program is gone")
	}
}

func (w *week) hasSlot() bool {
	return w.holds("EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical')")
}

func (w *week) bridgeRole() string {
	if strings.Contains(w.first, "--role") {
		return "tidegate"
	}
	return "admin"
}

// audit checks that the stream has every row once and in order, and nothing else.
func (w *week) audit() {
	w.t.Helper()
	events, features := audit.Outbox("app"), audit.FeatureOutbox("app")
	events.OrderBy, features.OrderBy = "created_at", "id"
	features.CreatedAt = "created_at"
	testkit.AllStored(w.t, time.Minute, w.provider, w.nats.store, "OUTBOX", events, features)
}

// awaitDelivery waits until the application has every event, and checks the geometries.
func (w *week) awaitDelivery() {
	w.t.Helper()
	for table, content := range map[string]string{"outbox": "{}", "feature_outbox": `"coordinates":[13.405,52.52]`} {
		for _, id := range testkit.Column[string](w.t, w.provider, "SELECT id::text FROM "+table) {
			testkit.Eventually(w.t, time.Minute, func() bool {
				body, arrived := w.delivered.Load(id)
				return arrived && strings.Contains(fmt.Sprint(body), content)
			}, "row %s of %s is delivered with %s", id, table, content)
		}
	}
}
