package main

import (
	"errors"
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

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// natsUse is a way to run a command, and the NATS user that the manual names for it.
type natsUse struct {
	line, user string
	// says matches the output if NATS has allowed the command. A command that does not end is stopped then.
	says string
}

// natsUses returns the uses in the order in which they run. Rows 1 and 2 are parked, and $ID is published.
func natsUses() []natsUse {
	const bridge, operator, consumer = natsuser.Bridge, natsuser.Operator, natsuser.Consumer
	return []natsUse{
		{"deliver shipping --to $APP --create-tables", consumer, `"msg":"consumer active"`},
		{"run", bridge, `(?i)stand`},
		{"doctor", operator, `(?i)0 fail|passed|ready`},
		{"explain $ID", operator, `(?i)published`},
		{"explain --aggregate order/0", operator, `OUTBOX|published`},
		{"consumers", operator, `shipping`},
		{"consumers show shipping", operator, `shipping`},
		{"parked", operator, `public\.outbox`},
		{"parked list", operator, `public\.outbox`},
		{"parked show $FIRST", operator, `public\.outbox`},
		{"parked retry $FIRST", operator, `(?i)retr|again`},
		{"parked discard --all --yes", operator, `Discarded|no such row`},
		{"parked forget --all --yes", operator, `Forg|no such row`},
		{"verify", bridge, `(?i)rows?`},
		{"verify --repair", bridge, `(?i)rows?`},
		{"recover", bridge, `No incident`},
		{"replay --redeliver --since 1h --dry-run", bridge, `(?i)rows?`},
		{"snapshot public.piers", operator, `piers`},
		{"maintain", bridge, `outbox`},
		{"accept", bridge, `(?i)nothing|bridge`},
		{"remove", bridge, `(?i)slot`},
	}
}

// withoutNATSUse says why the other commands are not run as each user.
func withoutNATSUse() map[string]string {
	const offline, onlyPostgres = "connects to nothing", "connects only to PostgreSQL"
	return map[string]string{
		"area": offline, "config": offline, "config check": offline, "config show": offline, "version": offline, "migrate": offline, "migrate sql": offline,
		"migrate up": onlyPostgres, "migrate status": onlyPostgres, "migrate capture": onlyPostgres,
		"consumers retry": onlyPostgres, "consumers discard": onlyPostgres, "consumers forget": onlyPostgres,
		"demo":    "starts a NATS server of its own",
		"init":    "works without NATS; checkInit runs it as each user",
		"status":  "asks the bridge, and works without NATS; checkOptionalNATS runs it as each user",
		"monitor": "the same",
		"console": "shows a refusal on its page; the first week in package docs runs it as the operator",
	}
}

func TestEveryCommandHasANATSUser(t *testing.T) {
	root := newRootCmd()
	var tried []*cobra.Command
	for _, use := range natsUses() {
		cmd, _, _ := root.Find(strings.Fields(use.line))
		tried = append(tried, cmd)
	}

	for commands := root.Commands(); len(commands) > 0; commands = slices.Concat(commands[1:], commands[0].Commands()) {
		name := strings.TrimPrefix(commands[0].CommandPath(), "tidegate ")
		if slices.Contains(tried, commands[0]) == (withoutNATSUse()[name] != "") {
			t.Errorf("%s must be either in natsUses or in withoutNATSUse", name)
		}
	}
}

// TestCommandsWorkOrNameTheirNATSUser runs the commands as each user of init --nats. A server's file from release 0.10.0 has the first two.
func TestCommandsWorkOrNameTheirNATSUser(t *testing.T) {
	t.Parallel()
	t.Run("today", func(t *testing.T) {
		t.Parallel()
		s := newSecured(t, "today", func(s *secured) testkit.NATSOption { return serverFile(s.printUsers("")) })
		s.runAll(natsuser.Consumer, natsuser.Operator, natsuser.Bridge, natsuser.Administrator)
		s.checkInit()
		s.checkOnlyBridgePublishes()
		s.checkAdministrator()
	})
	t.Run("ca2df8c3", func(t *testing.T) {
		t.Parallel()
		// In that release, a consumer is one of the existing users, and has no permissions of its own.
		existing := fmt.Sprintf("users: [ {user: %[1]s, password: %[1]s}", natsuser.Consumer)
		s := newSecured(t, "released", func(*secured) testkit.NATSOption {
			return serverFile(strings.Replace(releasedUsers(t, "ca2df8c3.conf"), "users: [", existing, 1))
		})
		s.runAll(natsuser.Consumer, natsuser.Operator, natsuser.Bridge)
	})
	t.Run("0fa3493b", func(t *testing.T) {
		t.Parallel()
		s := newSecured(t, "0fa3493b", func(*secured) testkit.NATSOption { return serverFile(releasedUsers(t, "0fa3493b.conf")) })
		s.runAsNamed()
	})
	t.Run("0fa3493b in operator mode", func(t *testing.T) {
		t.Parallel()
		operator := testkit.NewNATSOperator(t)
		operator.Script(t, withOptionalUsers(releasedUsers(t, "0fa3493b.nsc")))
		s := newSecured(t, "jwt", func(s *secured) testkit.NATSOption {
			s.operator = operator
			return testkit.NATSTrusts(t, operator)
		})
		s.runAsNamed()
		s.checkOnlyBridgePublishes()
	})
}

// releasedUsers returns what init --nats of a release has printed for securedConfig.
func releasedUsers(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "nats", file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func serverFile(printed string) testkit.NATSOption {
	return testkit.NATSConf(leastprivilege.WithAllNATSUsers(printed))
}

// secured is a running bridge whose NATS server has only the printed users. Each user's password is its name.
type secured struct {
	t      *testing.T
	nats   *testkit.NATSServer
	config string
	bridge *testkit.Process
	words  *strings.Replacer
	// operator is set if the users log in with .creds files instead.
	operator *testkit.NATSOperator
}

const securedConfig = `
source: {name: app}
postgres: {url: "%s"}
slot: {name: %[2]s, publication: %[2]s}
outboxes: [{table: public.outbox, kind: event}]
tables: [{table: public.piers, columns: [name]}]
retention: {keep: 192h}
`

func newSecured(t *testing.T, name string, users func(*secured) testkit.NATSOption) *secured {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "ALTER TABLE outbox ALTER event_type DROP NOT NULL; CREATE TABLE piers (id int PRIMARY KEY, name text)")
	s := &secured{t: t, config: fmt.Sprintf(securedConfig, url, "nats_users_"+name)}
	s.nats = testkit.NATS(t, users(s))

	s.bridge = s.start(natsuser.Bridge, "run")
	s.bridge.WaitReady(t, time.Minute)
	id := testkit.Value[string](t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '0', 'Placed') RETURNING id::text")
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id) VALUES ('order', '1')")

	var parked []string
	testkit.Eventually(t, time.Minute, func() bool {
		p := s.start(natsuser.Operator, "parked")
		p.Wait(t, time.Minute)
		parked = regexp.MustCompile(`(?m)^ *(\d+) .*public\.outbox`).FindStringSubmatch(p.Log())
		return parked != nil
	}, "a row is parked")

	application := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(application.Close)
	s.words = strings.NewReplacer("$ID", id, "$FIRST", parked[1], "$APP", application.URL)
	return s
}

func (s *secured) start(user, line string) *testkit.Process {
	env := map[string]string{"TIDEGATE_NATS_URL": s.nats.BareURL(), "TIDEGATE_NATS_USER": user, "TIDEGATE_NATS_PASSWORD": user}
	if s.operator != nil {
		env = map[string]string{"TIDEGATE_NATS_URL": s.nats.BareURL(), "TIDEGATE_NATS_CREDS_FILE": s.operator.CredsFile(user)}
	}
	if line == "status" || line == "monitor --once" {
		env["TIDEGATE_HTTP_LISTEN"] = strings.TrimPrefix(s.bridge.URL(""), "http://")
	}
	return testkit.Binary(s.t).Start(s.t, testkit.Call{Args: strings.Fields(line), Config: s.config, Env: env})
}

// printUsers returns the output of init --nats in a shell that has the login of a user.
func (s *secured) printUsers(user string) string {
	call := testkit.Call{Args: []string{"init", "--nats"}, Config: s.config}
	if user != "" {
		call.Env = map[string]string{"TIDEGATE_NATS_USER": user, "TIDEGATE_NATS_PASSWORD": user}
	}
	code, output := testkit.Binary(s.t).Run(s.t, time.Minute, call)
	if code != 0 {
		s.t.Fatalf("init --nats ends with %d:\n%s", code, output)
	}
	return output
}

// runAll runs each use as the users, in their order. So the user that the manual names is the first that may change something.
func (s *secured) runAll(users ...string) {
	for _, use := range natsUses() {
		for _, user := range users {
			s.check(use, user)
		}
	}
	s.checkOptionalNATS(users)
}

// runAsNamed runs each use as the user that the manual names. The two that advise permissions also run as those that must not get them.
func (s *secured) runAsNamed() {
	for _, use := range natsUses() {
		users := []string{use.user}
		if use.line == "run" || use.line == "doctor" {
			users = []string{natsuser.Consumer, natsuser.Operator, natsuser.Bridge}
		}
		for _, user := range users {
			s.check(use, user)
		}
	}
}

var (
	refusedByNATS = regexp.MustCompile(`(?i)permissions violation|NATS user may not`)
	// rightToPublish matches a permission for the subjects of events, and advice to add a permission that does not say to which user.
	rightToPublish = regexp.MustCompile(`"outbox\.[^"]*" #|publish:? (to )?outbox\.|allow (it|the user) to publish|--allow-pub`)
)

func (s *secured) check(use natsUse, user string) {
	allowed := user == use.user || user == natsuser.Administrator || user == natsuser.Bridge && use.user == natsuser.Operator
	needs := map[string]string{natsuser.Bridge: natsuser.NeedsBridge, natsuser.Operator: natsuser.NeedsOperator, natsuser.Consumer: natsuser.NeedsConsumer}[use.user]
	if use.line == "doctor" { // It may lack the operator's user, but only the bridge's can make all checks.
		needs = natsuser.NeedsBridge
	}

	p, says := s.start(user, s.words.Replace(use.line)), regexp.MustCompile(use.says)
	if command := strings.Fields(use.line)[0]; command == "run" || command == "deliver" {
		testkit.Eventually(s.t, time.Minute, func() bool {
			return !p.Running() || allowed && says.MatchString(p.Log()) || strings.Contains(p.Log(), needs)
		}, "%s as %s works, or is refused", command, user)
		_ = syscall.Kill(p.PID(), syscall.SIGTERM) // it may have ended
	}
	code, output := p.Wait(s.t, time.Minute), p.Log()
	s.t.Logf("%s as %s ends with %d:\n%s", use.line, user, code, output)

	switch {
	case allowed && (!says.MatchString(output) || use.line != "doctor" && refusedByNATS.MatchString(output)):
		s.t.Errorf("%s as %s does not work", use.line, user)
	case allowed && use.line == "doctor" && code != 0:
		s.t.Errorf("doctor as %s fails for a healthy bridge", user)
	case !allowed && !strings.Contains(strings.Join(strings.Fields(output), " "), needs):
		s.t.Errorf("%s as %s does not say %q", use.line, user, needs)
	}
	if natsuser.MustNotPublish(user) && rightToPublish.MatchString(output) {
		s.t.Errorf("%s advises %s to get the right to publish", use.line, user)
	}
}

// checkOptionalNATS runs the commands that need no NATS user beside a running bridge.
func (s *secured) checkOptionalNATS(users []string) {
	for _, line := range []string{"status", "monitor --once"} {
		for _, user := range users {
			if p := s.start(user, line); p.Wait(s.t, time.Minute) != 0 || rightToPublish.MatchString(p.Log()) {
				s.t.Errorf("%s as %s:\n%s", line, user, p.Log())
			}
		}
	}
}

// checkInit checks that the login in a shell does not become the user that may publish.
func (s *secured) checkInit() {
	want := s.printUsers("")
	for _, user := range []string{natsuser.Bridge, natsuser.Operator, natsuser.Consumer, natsuser.Administrator} {
		if got := s.printUsers(user); got != want {
			s.t.Errorf("init --nats as %s prints other users:\n%s", user, got)
		}
	}
}

func (s *secured) checkOnlyBridgePublishes() {
	for _, user := range []string{natsuser.Operator, natsuser.Consumer} {
		login := nats.UserInfo(user, user)
		if s.operator != nil {
			login = nats.UserCredentials(s.operator.CredsFile(user))
		}
		conn := s.nats.Connect(s.t, login, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err := errors.Join(conn.Publish("outbox.order.0", nil), conn.Flush()); err != nil {
			s.t.Fatal(err)
		}
		if err := conn.LastError(); !errors.Is(err, nats.ErrPermissionViolation) {
			s.t.Errorf("%s may publish an event: %v", user, err)
		}
	}
}

// checkAdministrator makes the requests of nats stream edit, nats kv del and nats stream rm.
func (s *secured) checkAdministrator() {
	s.bridge.Kill(s.t)
	ctx, js := s.t.Context(), s.nats.JetStream(s.t, nats.UserInfo(natsuser.Administrator, natsuser.Administrator))
	stream, streamErr := js.Stream(ctx, "OUTBOX")
	bucket, bucketErr := js.KeyValue(ctx, "tidegate")
	if err := errors.Join(streamErr, bucketErr); err != nil {
		s.t.Fatal(err)
	}

	_, err := js.UpdateStream(ctx, stream.CachedInfo().Config)
	if err := errors.Join(err, bucket.Delete(ctx, "app"), js.DeleteStream(ctx, "OUTBOX")); err != nil {
		s.t.Error(err)
	}
}
