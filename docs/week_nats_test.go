package docs_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// startAsNATSUser starts a line with the login that security.md names for its command. Whenever the user applies the SQL, they also apply
// the output of init --nats.
func (w *week) startAsNATSUser(line string) *testkit.Process {
	w.t.Helper()
	if strings.Contains(line, "tidegate init --sql") {
		w.createNATSUsers()
	}

	command := submatch(`\btidegate ([a-z]+)`, line)
	user := submatch("(?m)^\\| `(tidegate\\w*)` \\|[^|]*\\|[^|]*`"+command+"`", read(w.t, "security.md"))
	switch {
	case user != "":
		return w.startWith(w.nats.login(user, w.secretFile(user)), line)
	case w.nats.InitLogsIn:
		return w.startWith(w.nats.login("", w.nats.operator.OwnCredsFile()), line)
	}
	return w.sh.start(line)
}

func (w *week) startWith(variables []string, line string) *testkit.Process {
	return w.sh.start("export '" + strings.Join(variables, "' '") + "' && " + line)
}

// createNATSUsers gives the servers the printed users, and the commands their secrets.
func (w *week) createNATSUsers() {
	w.t.Helper()
	p := w.sh.start(w.nats.usersCommand() + " 2>/dev/null")
	if p.Wait(w.t, time.Minute) != 0 {
		w.t.Fatal("init --nats fails")
	}
	if p.Log() == w.nats.users {
		return
	}

	w.nats.prepare(p.Log())
	w.handOutSecrets()
	w.nats.announce()
}

func (w *week) handOutSecrets() {
	for _, user := range []string{natsuser.Bridge, natsuser.Operator, natsuser.Consumer, natsuser.Administrator} {
		w.save(w.secretFile(user), w.nats.secret(user))
	}
}

// secretFile returns the path of the file that has a user's password or credentials.
func (w *week) secretFile(user string) string { return filepath.Join(w.sh.dir, user+".nats") }

// save replaces a file in one step, because a running command may read it.
func (w *week) save(file, content string) {
	w.t.Helper()
	if err := errors.Join(os.WriteFile(file+".new", []byte(content), 0o600), os.Rename(file+".new", file)); err != nil {
		w.t.Fatal(err)
	}
}

// checkReplicas fails unless a cluster has three replicas of the stream and of each bucket.
func (w *week) checkReplicas() {
	want := 1
	if w.nats.Layout == cluster {
		want = 3
	}

	streams := w.js.ListStreams(w.t.Context())
	for info := range streams.Info() {
		if info.Config.Replicas != want {
			w.t.Errorf("%s has %d replicas, want %d", info.Config.Name, info.Config.Replicas, want)
		}
	}
	if err := streams.Err(); err != nil {
		w.t.Error(err)
	}
}

// discardParkedRow is the operator's part of the week: a row is too large, and the operator finds and discards it.
func (w *week) discardParkedRow() {
	id := testkit.Value[string](w.t, w.provider, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		VALUES ('order', 'large', 'Placed', to_jsonb(repeat('x', 1200000))) RETURNING id::text`)
	testkit.Eventually(w.t, time.Minute, func() bool {
		w.do("tidegate parked")
		return strings.Contains(w.printed, "public.outbox")
	}, "the row is parked")

	if w.Connections == 0 && strings.Contains(w.first, "--password-file") { // the console needs connections, and a password
		w.do("tidegate explain " + id)
		w.runConsoleChecks()
	}
	w.do("tidegate parked discard --all --yes")
}

// runConsoleChecks opens the console, and checks that it does not blame the bridge for what the operator may not do.
func (w *week) runConsoleChecks() {
	address := w.serveConsole()
	jar, _ := cookiejar.New(nil) // without options, it cannot fail
	browser, origin := http.Client{Jar: jar}, submatch(`(http://[^/]+)`, address)
	page, err := browser.Get(address)
	if err != nil {
		w.t.Fatal(err)
	}
	page.Body.Close()

	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, origin+"/api/checks", strings.NewReader("{}"))
	if err != nil {
		w.t.Fatal(err)
	}
	request.Header = http.Header{"Origin": {origin}, "Content-Type": {"application/json"}}
	answer, err := browser.Do(request)
	if err != nil {
		w.t.Fatal(err)
	}
	defer answer.Body.Close()

	var checks struct {
		Findings []struct{ Check, Level, Seen string }
	}
	if err := json.NewDecoder(answer.Body).Decode(&checks); err != nil || len(checks.Findings) == 0 {
		w.t.Fatalf("the console answers %s: %v", answer.Status, err)
	}
	for _, f := range checks.Findings {
		if f.Level == "fail" {
			w.t.Errorf("the console fails the check %s: %s", f.Check, f.Seen)
		}
	}
}

// serveConsole serves the console as the operator, and returns its URL. It does so in this process, because the tests' program has no page.
func (w *week) serveConsole() string {
	login := w.nats.login(natsuser.Operator, w.secretFile(natsuser.Operator))
	cfg, _, err := config.Load(config.Options{File: filepath.Join(w.sh.dir, "tidegate.yaml"), Environ: append(login, w.sh.env...)})
	if err != nil {
		w.t.Fatal(err)
	}
	server, err := console.New(cfg, console.Options{Listen: "127.0.0.1:0", Bridge: w.addresses["run"]})
	if err != nil {
		w.t.Fatal(err)
	}

	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(w.t.Context()) }) // a request fails if it has ended
	w.t.Cleanup(serving.Wait)
	return server.URL()
}
