package unattended_test

import (
	"encoding/json"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	shortGrace   = "http: {ready_grace: 1s}\n"
	insertSecret = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('secret', 'ada-lovelace', 'Made', '{}')`
)

// refusedSince returns since when a bridge reports a refused subject with a prefix, or the zero time.
func refusedSince(t *testing.T, bridge *testkit.Process, prefix string) time.Time {
	t.Helper()
	if !bridge.Running() {
		t.Fatalf("the bridge has ended:\n%s", bridge.Log())
	}
	var readiness health.Readiness
	_, text := bridge.Get(t, "/readyz")
	if err := json.Unmarshal([]byte(text), &readiness); err != nil {
		t.Fatal(err)
	}
	for _, p := range readiness.Problems {
		if p.What == health.ProblemPermission && strings.Contains(p.Why, "publish to "+prefix) {
			return p.Since
		}
	}
	return time.Time{}
}

func awaitRefused(t *testing.T, bridge *testkit.Process, prefix string) time.Time {
	t.Helper()
	bridge.WaitLog(t, timeout, "this instance could not publish")
	testkit.Eventually(t, timeout, func() bool { return !refusedSince(t, bridge, prefix).IsZero() && !bridge.IsReady() }, "%s is reported", prefix)
	return refusedSince(t, bridge, prefix)
}

func awaitAllowed(t *testing.T, bridges ...*testkit.Process) {
	t.Helper()
	for _, bridge := range bridges {
		testkit.Eventually(t, timeout, func() bool { return refusedSince(t, bridge, "").IsZero() && bridge.IsReady() }, "the bridge is well again")
	}
}

// awaitFailures waits until more sessions have failed.
func awaitFailures(t *testing.T, more int, bridges ...*testkit.Process) {
	t.Helper()
	count := func() (n int) {
		for _, bridge := range bridges {
			n += strings.Count(bridge.Log(), "session failed")
		}
		return n
	}
	want := count() + more
	testkit.Eventually(t, timeout, func() bool { return count() >= want }, "%d more sessions have failed", more)
}

// runBeside runs a command beside a bridge, and returns whether it has passed.
func runBeside(t *testing.T, s *env.System, bridge *testkit.Process, command string) (passed bool, output string) {
	t.Helper()
	address, err := url.Parse(bridge.URL(""))
	if err != nil {
		t.Fatal(err)
	}
	call := testkit.Call{Args: []string{command}, Config: s.Config, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": address.Host}}
	code, output := s.Program.Run(t, timeout, call)
	return code == 0, output
}

func TestNoReplicaIsWellWhileASubjectIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, denied string
		// hidden is denied all the time.
		hidden  string
		hasRows bool
		isLong  bool
	}{
		{name: "all subjects, without rows", denied: "outbox.>", hidden: "nothing"},
		{name: "one aggregate type", denied: "outbox.secret.>", hidden: "nothing", hasRows: true},
		{name: "permissions not told", denied: "outbox.secret.>", hidden: "$SYS.>", hasRows: true, isLong: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.isLong {
				testkit.Long(t)
			}
			eachKind(t, func(t *testing.T, mode env.Mode) {
				s := env.New(t, env.Options{Mode: mode, Config: env.Config + shortGrace})
				deny := func(subject string) {
					s.NATS.Permit(t, `permissions: {publish: {deny: ["`+c.hidden+`", "`+subject+`"]}}`)
				}
				s.Role.Expect(`"outbox.secret.`, "USER.INFO")
				deny("other")
				bridges := []*testkit.Process{s.Start(t), s.Launch(t)}
				bridges[1].WaitReady(t, timeout)

				deny(c.denied)
				endWrites := func() {}
				if c.hasRows {
					writer := load.Write(t, s.URL, 20, 1)
					endWrites = func() { writer.End() }
					testkit.Exec(t, s.URL, insertSecret)
				}
				since := []time.Time{awaitRefused(t, bridges[0], "outbox."), awaitRefused(t, bridges[1], "outbox.")}
				for _, command := range []string{"status", "doctor"} {
					if passed, out := runBeside(t, s, bridges[0], command); passed || !strings.Contains(out, "outbox.") {
						t.Errorf("%s passes, or names no subject:\n%s", command, out)
					}
				}
				if c.hasRows {
					awaitFailures(t, 3, bridges...)
				}
				if c.hasRows && !strings.Contains(bridges[0].Log()+bridges[1].Log(), "ada-lovelace") {
					t.Error("no log names the refused subject")
				}
				for i, bridge := range bridges {
					for _, route := range []string{"/readyz", "/status", "/metrics"} {
						if _, text := bridge.Get(t, route); strings.Contains(text, "ada-lovelace") {
							t.Errorf("%s shows the id of an aggregate: %s", route, text)
						}
					}
					if now := refusedSince(t, bridge, "outbox."); !now.Equal(since[i]) {
						t.Errorf("the problem of replica %d has had a break, which restarts its alert:\n%s", i, bridge.Log())
					}
					if bridge.Metric(t, "tidegate_problem_cause", `name="permission"`, `cause="nats_permission"`) != 1 {
						t.Errorf("replica %d does not export the problem", i)
					}
				}

				deny("other")
				endWrites()
				testkit.Exec(t, s.URL, strings.Replace(insertSecret, "ada-lovelace", "grace-hopper", 1))
				awaitAllowed(t, bridges...)
				s.AwaitAll(t, timeout)
				wantClean(t, s)
			})
		})
	}
}

// The steps are those of docs/tables.md, but the permissions come last.
func TestNewTableWaitsForItsPermissions(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{
		Config: env.Config + shortGrace + "slot: {snapshot: publish}\n",
		Setup:  "CREATE TABLE piers (id int PRIMARY KEY); INSERT INTO piers VALUES (1), (2)",
	})
	s.Role.Expect(`"table.piers`)
	old := s.Start(t)
	s.Config += "tables: [{table: public.piers, columns: [id]}]\n"
	s.Role.Grant(t, s.Config, nil)
	granted := leastprivilege.Permissions(t, s.Config, nil).Block("  ")
	s.NATS.Permit(t, strings.ReplaceAll(granted, `"table.*`, `"table.docks`))

	bridge := s.Launch(t)
	since := awaitRefused(t, bridge, "table.piers")
	writer := load.Write(t, s.URL, 20, 1)
	env.Stop(t, old)
	awaitFailures(t, 3, bridge)
	if now := refusedSince(t, bridge, "table.piers"); !now.Equal(since) || bridge.IsReady() {
		t.Errorf("the progress of the outbox has ended the problem:\n%s", bridge.Log())
	}
	if _, status := bridge.Get(t, "/status"); strings.Contains(status, "NATS is not connected") {
		t.Errorf("the refusal is called an outage: %s", status)
	}

	s.NATS.Permit(t, granted)
	awaitAllowed(t, bridge)
	writer.End()
	const copied = 4 // two rows and two markers
	want := uint64(s.Rows(t) + copied)
	testkit.Eventually(t, timeout, func() bool {
		stored, known := s.Stored()
		return known && stored >= want
	}, "the outbox and the table are stored")
	s.AwaitConfirmed(t, timeout)
	if stored, _ := s.Stored(); stored != want {
		t.Errorf("the stream has %d messages, want %d", stored, want)
	}
}

// narrowCreds returns a server in operator mode, a credentials file that may not publish events, and a function that replaces the file by one
// that may.
func narrowCreds(t *testing.T) (server *testkit.NATSServer, file string, grant func()) {
	t.Helper()
	operator := testkit.NewNATSOperator(t)
	server = testkit.NATS(t, testkit.NATSTrusts(t, operator))
	operator.Script(t, "nsc add user --name before --deny-pub 'outbox.>'\nnsc add user --name after")
	file = filepath.Join(t.TempDir(), "bridge.creds")
	install := func(user string) {
		if err := os.Rename(operator.CredsFile(user), file); err != nil {
			t.Fatal(err)
		}
	}
	install("before")
	return server, file, func() { install("after") }
}

// The console and tidegate deliver keep such a connection.
func TestRefusedConnectionFollowsItsCredentialsFile(t *testing.T) {
	t.Parallel()
	server, file, grant := narrowCreds(t)
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	config := publish.Config{URL: server.BareURL(), CredsFile: file}
	config.Current = func() publish.Config { return config }
	conn, err := publish.Connect(t.Context(), config, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	isStored := func() bool {
		_, err := conn.NATS().Request("outbox.order.1", nil, 200*time.Millisecond)
		return err == nil
	}

	if isStored() || conn.NATS().Stats().Reconnects > 0 {
		t.Fatal("the message is not refused, or the client has reconnected with the same file")
	}
	grant()
	testkit.Eventually(t, timeout, isStored, "the connection has the new permissions")
}

func TestNewCredentialsFileBringsItsPermissions(t *testing.T) {
	eachKind(t, func(t *testing.T, mode env.Mode) {
		server, file, grant := narrowCreds(t)
		config := strings.Replace(env.Config, "nats: {", "nats: {creds_file: "+file+", ", 1)
		s := env.New(t, env.Options{Mode: mode, Config: config, NATSURL: server.BareURL(), JS: server.JetStream(t)})
		var bridges []*testkit.Process
		for range 2 {
			bridge := s.Launch(t)
			awaitRefused(t, bridge, "outbox.")
			bridges = append(bridges, bridge)
		}

		grant()
		awaitAllowed(t, bridges...)
		testkit.Exec(t, s.URL, insertSecret)
		s.AwaitAll(t, timeout)
	})
}
