package acceptance_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const insertOrder = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'Placed', '{}')"

func withBothKinds(t *testing.T, test func(*testing.T, env.Mode)) {
	t.Helper()
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			test(t, mode)
		})
	}
}

// asAdministrator runs a command with other credentials than those of the bridge, which may be nil.
func asAdministrator(t *testing.T, s *env.System, bridge *testkit.Process, args ...string) (code int, output string) {
	t.Helper()
	variables := map[string]string{"TIDEGATE_POSTGRES_URL": s.URL, "TIDEGATE_NATS_URL": s.Admin}
	if bridge != nil {
		variables["TIDEGATE_HTTP_LISTEN"] = strings.TrimPrefix(bridge.URL(""), "http://")
	}
	return s.Program.Run(t, time.Minute, testkit.Call{Args: args, Config: s.Config, Env: variables})
}

// awaitHeadline returns the output of status as soon as its first line matches.
func awaitHeadline(t *testing.T, s *env.System, bridge *testkit.Process, pattern string) (output string) {
	t.Helper()
	matches := regexp.MustCompile(`\A` + pattern).MatchString
	testkit.Eventually(t, 20*time.Second, func() bool {
		if !bridge.Running() {
			t.Fatalf("the bridge has ended before status has shown %q", pattern)
		}
		_, output = asAdministrator(t, s, bridge, "status")
		return matches(output)
	}, "the first line of status matches %q", pattern)
	return output
}

func TestStatusBeginsWithPostgresIfThatIsTheCause(t *testing.T) {
	withBothKinds(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		s.Role.Expect("permission denied", "not permitted to log in", "must be superuser")
		bridge := s.Start(t)
		testkit.Exec(t, s.URL, insertOrder)
		s.AwaitAll(t, time.Minute)
		if !mode.Polls() {
			s.AwaitConfirmed(t, time.Minute)
		}
		bridge.WaitReady(t, time.Minute) // only then does it wait for a privilege

		breakWith := func(sql string) {
			testkit.Exec(t, s.URL, strings.ReplaceAll(sql, "$role", s.Role.Name)+";"+insertOrder)
			testkit.Exec(t, s.URL, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1", s.Role.Name)
		}

		breakWith("ALTER ROLE $role NOREPLICATION; REVOKE ALL ON outbox FROM $role")
		awaitHeadline(t, s, bridge, "CRITICAL .*lacks a privilege in PostgreSQL")

		breakWith("ALTER ROLE $role NOLOGIN")
		awaitHeadline(t, s, bridge, "CRITICAL .*PostgreSQL refuses its login")

		s.PG.Stop(t, testkit.Fast)
		awaitHeadline(t, s, bridge, "CRITICAL .*cannot reach PostgreSQL")
	})
}

func TestStatusNamesAJetStreamThatIsSwitchedOff(t *testing.T) {
	testkit.Long(t)
	withBothKinds(t, func(t *testing.T, mode env.Mode) {
		server := testkit.NATS(t, testkit.NATSAccount("jetstream: enabled"))
		s := env.New(t, env.Options{Mode: mode, NATSURL: server.URL(), AdminURL: server.URL(), JS: server.JetStream(t)})
		bridge := s.Start(t)
		testkit.Exec(t, s.URL, insertOrder)
		s.AwaitAll(t, time.Minute)

		for _, off := range []struct {
			where  string
			option testkit.NATSOption
		}{
			{"for its NATS account", testkit.NATSAccount("jetstream: disabled")},
			{"on the NATS server", testkit.NATSWithoutJetStream()},
		} {
			server.Reconfigure(t, off.option)
			testkit.Exec(t, s.URL, insertOrder)
			output := awaitHeadline(t, s, bridge, "CRITICAL .*JetStream is switched off "+off.where)
			if strings.Contains(output, "disk") || !strings.Contains(output, "Next: enable JetStream") {
				t.Errorf("wrong advice:\n%s", output)
			}
		}
	})
}

func TestReservedStorageIsNamed(t *testing.T) {
	withBothKinds(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode, NATS: []testkit.NATSOption{testkit.NATSMaxFileStore("1GB")}})
		other := jetstream.StreamConfig{Name: "OTHER", MaxBytes: 1 << 30}
		if _, err := s.JS.CreateStream(t.Context(), other); err != nil {
			t.Fatal(err)
		}

		bridge := s.Launch(t)
		bridge.WaitLog(t, time.Minute, "raise the server's max_file_store")
		awaitHeadline(t, s, bridge, "CRITICAL .*storage of NATS is full.\n.*reserves its max_bytes")
		code, output := asAdministrator(t, s, bridge, "doctor")
		if code != exitcode.Found || !strings.Contains(output, "reserves its max_bytes") {
			t.Errorf("doctor exits with %d:\n%s", code, output)
		}

		other.MaxBytes /= 2
		if _, err := s.JS.UpdateStream(t.Context(), other); err != nil {
			t.Fatal(err)
		}
		bridge.WaitReady(t, time.Minute)
	})
}

func TestVerifyTellsAFirstStartFromALostStream(t *testing.T) {
	withBothKinds(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		code, output := asAdministrator(t, s, nil, "verify")
		if code != exitcode.NATS || strings.Contains(output, "lost") || !strings.Contains(output, "before the first start") {
			t.Errorf("before the first start, verify exits with %d:\n%s", code, output)
		}

		bridge := s.Start(t)
		testkit.Exec(t, s.URL, insertOrder)
		s.AwaitAll(t, time.Minute)
		env.Stop(t, bridge)
		if !mode.Polls() { // verify would wait for the slot
			testkit.DropSlots(t, s.URL)
		}
		if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
			t.Fatal(err)
		}

		code, output = asAdministrator(t, s, nil, "verify")
		if code != exitcode.NATS || !strings.Contains(output, "has lost messages") {
			t.Errorf("after a loss, verify exits with %d:\n%s", code, output)
		}
	})
}

func TestAReadOnlyServerIsNamedIfTheURLAsksForWrites(t *testing.T) {
	withBothKinds(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		testkit.Exec(t, s.URL, "ALTER ROLE "+s.Role.Name+" SET default_transaction_read_only = on") // pgx sees the same on a standby
		s.Env = map[string]string{"PGTARGETSESSIONATTRS": "read-write"}

		bridge := s.Launch(t)
		bridge.WaitLog(t, time.Minute, "the server is a standby, or has default_transaction_read_only")
		awaitHeadline(t, s, bridge, "CRITICAL .*PostgreSQL is a standby or read-only")
	})
}

func TestStatusWarnsOfADeletedMessageUntilItsRowIsRestored(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + "slot: {verify_interval: 1s}\nmonitor: {interval: 1s}"})
	bridge := s.Start(t)

	// A round waits for this transaction, so none meets the rows before the deletion.
	open := testkit.Connect(t, s.URL)
	if _, err := open.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.URL, strings.Repeat(insertOrder+";", 3))
	s.AwaitAll(t, time.Minute)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err == nil {
		err = stream.DeleteMsg(t.Context(), 2)
	}
	if err == nil {
		_, err = open.Exec(t.Context(), "ROLLBACK")
	}
	if err != nil {
		t.Fatal(err)
	}
	awaitHeadline(t, s, bridge, "WARN +1 row")

	testkit.Exec(t, s.URL, insertOrder)
	awaitHeadline(t, s, bridge, "(?s)WARN +1 row.*1 new row was found")

	if code, output := asAdministrator(t, s, bridge, "recover", "--yes"); code != exitcode.OK {
		t.Fatalf("recover exits with %d:\n%s", code, output)
	}
	awaitHeadline(t, s, bridge, "OK")
}
