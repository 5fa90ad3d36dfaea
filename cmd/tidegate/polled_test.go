package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const polledConfig = `
source: {name: app, kind: poll}
postgres: {url: "%s"}
nats: {url: "%s"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
http: {listen: "127.0.0.1:%d"}
`

// eachWALFunction runs statements for each function that a server without logical replication may refuse.
const eachWALFunction = `DO $do$ DECLARE f record; BEGIN
	FOR f IN SELECT oid::regprocedure::text AS signature, proname, pg_get_function_arguments(oid) AS arguments, prorettype::regtype AS result FROM pg_proc
		WHERE proname ~ '^pg_(current_wal_|walfile_name|last_wal_|control_|logical_emit_message)' AND pronamespace = 'pg_catalog'::regnamespace
	LOOP %s END LOOP; END $do$`

func TestCommandsWorkWithAPollingSource(t *testing.T) {
	t.Parallel()
	for name, refusal := range map[string]string{
		"WAL functions fail": `EXECUTE format('ALTER FUNCTION %s RENAME TO was_%s', f.signature, f.proname);
			EXECUTE format('CREATE FUNCTION pg_catalog.%s(%s) RETURNS %s LANGUAGE plpgsql AS $$BEGIN RAISE object_not_in_prerequisite_state; END$$',
				f.proname, f.arguments, f.result);`,
		"WAL functions are revoked": `EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', f.signature);`,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "WAL functions are revoked" { // the commands meet an error in both cases
				testkit.Long(t)
			}
			t.Parallel()
			admin := testkit.SharedPostgres(t).PlainDatabase(t)
			testkit.Exec(t, admin, fmt.Sprintf(eachWALFunction, refusal))
			owner := testkit.Value[string](t, admin, "SELECT current_database()::text")
			testkit.Exec(t, admin, fmt.Sprintf("CREATE ROLE %q LOGIN; ALTER DATABASE %[1]q OWNER TO %[1]q", owner))
			url := regexp.MustCompile(`//[^@]*@`).ReplaceAllLiteralString(admin, "//"+owner+"@")
			if _, err := testkit.Connect(t, url).Exec(t.Context(), "SELECT pg_current_wal_insert_lsn()"); err == nil {
				t.Fatal("the server shows its LSN")
			}
			testPolledCommands(t, url)
		})
	}
}

func testPolledCommands(t *testing.T, url string) {
	t.Helper()
	server := testkit.NATS(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, polledConfig, url, server.URL(), port), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	var stop, wait func() error
	start := func() {
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- runBridge(ctx, cfg, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
		wait = func() error { err := <-ended; ended <- err; return err }
		stop = func() error { cancel(); return wait() }
	}
	defer func() { _ = stop() }()
	// want repeats a command until it ends with the exit code and its output matches all lines.
	want := func(code int, command string, lines ...string) {
		t.Helper()
		var text string
		got := -1
		defer func() {
			if t.Failed() {
				t.Logf("%s: exit code %d:\n%s", command, got, text)
			}
		}()
		testkit.Eventually(t, 30*time.Second, func() bool {
			text, got = runCommand(append(strings.Fields(command), "--config", file)...)
			for _, line := range lines {
				if !regexp.MustCompile("(?m)" + line).MatchString(text) {
					return false
				}
			}
			return got == code
		}, "tidegate %s", command)
		if regexp.MustCompile(`(?i)\bslot\b`).MatchString(text) {
			t.Errorf("%s mentions a slot:\n%s", command, text)
		}
	}
	insert := func(id int, payloadSize int) {
		t.Helper()
		testkit.Exec(t, url, fmt.Sprintf("INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ('00000000-0000-0000-0000-%012d', 'order', 'a', 'e', jsonb_build_object('pad', repeat('x', %d)))", id, payloadSize))
	}
	js := server.JetStream(t)
	limitMessageSize := func(size int32) {
		t.Helper()
		_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
	}
	const id = "00000000-0000-0000-0000-00000000000"

	want(exitcode.OK, "accept", `^There is nothing to accept`)
	limitMessageSize(1000)
	insert(1, 10)
	testkit.Exec(t, url, "UPDATE outbox SET published_at = now()")
	want(exitcode.OK, "explain "+id+"1", `^state +excluded$`, `the first start leaves it out`)
	testkit.Exec(t, url, "UPDATE outbox SET published_at = NULL")
	start()
	want(exitcode.OK, "status", `^unpublished +0 rows$`, `^level +OK$`, `^bridge +active$`, `^parked +0 rows$`)
	insert(2, 2000)
	insert(3, 10)
	want(exitcode.OK, "status", `^unpublished +2 rows, the oldest for `, `^parked +1 row$`, `^level +WARN$`)
	want(exitcode.OK, "status --json", `"rows": 2`, `"level": "warn"`)
	want(exitcode.OK, "explain "+id+"1", `^state +published$`)
	want(exitcode.OK, "explain "+id+"2", `^state +parked$`)
	want(exitcode.OK, "explain "+id+"3", `^state +waiting$`)
	want(exitcode.OK, "verify", `^ +parked +1 `, `^ +unpublished +1 `, `^Every row that was checked`)
	want(exitcode.Found, "parked retry --all", `^refused: row \d+ .*the limit is 1000`)
	limitMessageSize(10_000)
	want(exitcode.OK, "parked retry --all", `^Published 1 row\.$`)
	want(exitcode.OK, "verify", `^ +missing +0`, `^Every row is stored once\.`)

	// A deleted message is missing until verify --repair publishes it again.
	stream, err := js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.DeleteMsg(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	want(exitcode.Found, "verify", `^missing: public.outbox:`+id+"2")
	want(exitcode.OK, "verify --repair", `^Published 1 row; 0 still missing\.$`)
	want(exitcode.OK, "replay --redeliver --all", `Published 3 rows again\.$`)
	want(exitcode.Usage, "replay --follow", ``)
	want(exitcode.OK, "accept", `^There is nothing to accept`)

	// The stream is deleted while no bridge runs.
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	want(exitcode.OK, "status", `^unpublished +0 rows$`, `^bridge +no answer at `)
	if err := js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	insert(4, 10)
	start()
	if err := wait(); exitcode.Code(err) != exitcode.NATS || !strings.Contains(exitcode.Hint(err), "tidegate recover") {
		t.Errorf("after the stream was deleted, the bridge ended with %v", err)
	}
	want(exitcode.Found, "accept", `^found: verify stream OUTBOX: .* may be lost`)
	want(exitcode.OK, "accept --yes", `^Accepted the loss`)
	start()
	want(exitcode.OK, "status", `^unpublished +0 rows$`)
	want(exitcode.OK, "verify --repair --all", `^Published 3 rows; 0 still missing\.$`)
	want(exitcode.Usage, "monitor --once", `^$`)
	if err := errors.Join(stop(), js.DeleteStream(t.Context(), "OUTBOX")); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"recover", "--yes", "--config", file},
		{"doctor", "--config", file},
		{"maintain", "--config", file},
		{"parked", "list", "--config", file},
		{"init", "--url", url, "--nats-url", server.URL(), "--source-kind", "poll", "--output", file + ".new"},
	} {
		if text, code := runCommand(args...); code != exitcode.OK || regexp.MustCompile(`SQLSTATE|for function`).MatchString(text) {
			t.Errorf("%s: exit code %d:\n%s", args[0], code, text)
		}
	}
}
