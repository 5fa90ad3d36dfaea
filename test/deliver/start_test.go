package deliver_test

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// refused runs deliver, and returns its output. It must end with a code, and print a text.
func (s *system) refused(call testkit.Call, code int, text string) string {
	s.t.Helper()
	p := s.launch(call)
	if got := p.Wait(s.t, patience); got != code || !strings.Contains(p.Log(), text) {
		s.t.Errorf("%v: exit code %d, want %d and %q: %s", call.Args[1:], got, code, text, p.Log())
	}
	return p.Log()
}

func TestAdviceForAMissingTableOrGrantWorksAsPrinted(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, testkit.Password("admin"))
	s := newSystemIn(t, pg.URL("postgres"))
	testkit.Exec(t, s.url, `CREATE ROLE "The App" LOGIN PASSWORD '`+secret+`'`)
	own, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	own.User = url.UserPassword("The App", secret+"-wrong")
	s.inboxURL = own.String()
	s.refused(s.call(), 5, "password")

	own.User = url.UserPassword("The App", secret)
	s.inboxURL = own.String()
	s.refused(s.call(), 5, "add --create-tables")
	s.refused(s.call("--create-tables"), 5, "tidegate deliver --print-schema")
	testkit.Exec(t, s.url, s.refused(testkit.Call{Args: []string{"deliver", "--print-schema"}}, 0, "CREATE TABLE"))

	advice := s.refused(s.call("--create-tables"), 5, "GRANT")
	testkit.Exec(t, s.url, regexp.MustCompile(`GRANT.*;`).FindString(advice))
	s.start()
	s.publish("a")
	s.awaitAll()
}

func TestAdviceForAMissingPermissionOfNATSWorksAsPrinted(t *testing.T) {
	t.Parallel()
	s := newSystemIn(t, testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATSBridgeUser(`permissions: {publish: {allow: ["other"]}}`))
	call := s.call("--create-tables", "--nats-url", s.nats.BridgeURL())
	advice := s.refused(call, 6, "subscribe to _INBOX.>")

	_, subjects, _ := strings.Cut(strings.TrimSpace(advice), ", and publish to ")
	s.nats.Permit(t, `permissions: {subscribe: {allow: ["_INBOX.>"]}, publish: {allow: ["`+strings.ReplaceAll(subjects, ", ", `", "`)+`"]}}`)
	s.launch(call)
	s.publish("a")
	s.awaitAll()
}

func TestWrongFlagsAreNamedAndShowNoSecret(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	for flags, want := range map[string]string{
		"other":               "needs the name of the consumer",
		"--to=":               "--to",
		"--to=localhost:8080": "read --to",
		"--to=http://a:" + secret + "@127.0.0.1:1":               "read --to",
		"--inbox-url=postgres://a:" + secret + "%@127.0.0.1:1/a": "--inbox-url",
		"--nats-url=nats://a:" + secret + "%@127.0.0.1:1":        "--nats-url",
		"--token=" + secret + "ü":                                "read the token",
		"--token-file=" + secret:                                 "read --token-file",
		"--health-path=up":                                       "--health-path",
		"--workers=0":                                            "--workers",
		"--attempts=0":                                           "--attempts",
		"--partitions=2000":                                      "2000 partitions",
		"--stream=outbox.>":                                      "--subjects",
		"--subjects=outbox..a":                                   "--subjects",
		"--subjects=outbox.>,outbox.order.*":                     "--subjects",
	} {
		if out := s.refused(s.call("--create-tables", flags), 2, want); strings.Contains(out, "Config") {
			t.Errorf("%s: the error speaks of Go: %s", flags, out)
		}
	}
	s.refused(testkit.Call{Args: []string{"deliver", "shipping", "--to", s.to}}, 2, "--inbox-url")
}

func TestBridgesFileGivesNATSAndTheStreamButNotItsPassword(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	config := fmt.Sprintf(`
postgres: {url: "postgres://tidegate@127.0.0.1:1/app", password_file: /unreadable}
nats: {url: %q}
streams: [{name: OUTBOX, max_age: 1h}]
outboxes: [{table: public.events}]
tables: [{table: public.piers, columns: [name]}]`, s.nats.URL())
	s.launch(testkit.Call{Args: []string{"deliver", "shipping", "--to", s.to, "--inbox-url", s.url + "&schema=public", "--create-tables"}, Config: config})
	s.publish("a")
	s.awaitAll()
}

func TestStartWaitsForBothServers(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	s := newSystemIn(t, pg.URL("postgres"))
	s.publish("a")
	pg.Stop(t, pgcluster.Immediate)
	s.nats.Stop(t)

	p := s.launch(s.call("--create-tables"))
	p.WaitLog(t, patience, "cannot start yet")
	if status, _ := p.Get(t, "/readyz"); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz answers %d", status)
	}
	pg.Start(t)
	p.WaitLog(t, patience, "connect to NATS")
	s.nats.Start(t)
	s.awaitAll()
}

func TestTooManyParkedEventsLeaveTheInstanceReady(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, always(http.StatusInternalServerError))
	call := s.call("--create-tables", "--max-parked", "2")
	call.Env["TIDEGATE_HTTP_READY_GRACE"] = "0"
	p := s.launch(call)
	s.publish("a", "b")
	p.WaitLog(t, patience, "too many parked events")

	s.untilCount(2, failedRows+" AND attempts > 1")
	if status, body := p.Get(t, "/readyz"); status != http.StatusOK || p.Metric(t, "tidegate_inbox_problem") != 1 {
		t.Errorf("/readyz answers %d, or no metric shows the problem: %s", status, body)
	}
}
