package demo_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/demo"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// runBridge runs the same bridge as "tidegate run".
func runBridge(ctx context.Context, cfg *config.Config, log *slog.Logger) error {
	b, err := service.New(cfg, log)
	if err != nil {
		return err
	}
	return b.Run(ctx)
}

// output collects what the demo prints. It calls the functions in onText when their text appears.
type output struct {
	mu     sync.Mutex
	text   bytes.Buffer
	onText map[string]func()
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for text, do := range o.onText {
		if bytes.Contains(p, []byte(text)) {
			delete(o.onText, text)
			do()
		}
	}
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// wantPostgresStopped fails the test if the demo's PostgreSQL still listens.
func wantPostgresStopped(t *testing.T, progress *output) {
	t.Helper()
	port := regexp.MustCompile(`PostgreSQL on port (\d+)`).FindStringSubmatch(progress.String())
	if port == nil {
		t.Fatalf("no port in %s", progress)
	}
	if conn, err := net.DialTimeout("tcp", "127.0.0.1:"+port[1], time.Second); err == nil {
		conn.Close()
		t.Error("PostgreSQL is still running")
	}
}

// awaitOutboxRows returns when the demo's first outbox has so many rows, or cannot be read.
func awaitOutboxRows(ctx context.Context, cfg *config.Config, want int) {
	conn, err := pgx.Connect(ctx, cfg.Postgres.URL)
	if err != nil {
		return
	}
	defer conn.Close(ctx)

	for range time.Tick(100 * time.Millisecond) {
		var rows int
		if err := conn.QueryRow(ctx, "SELECT count(*) FROM outbox").Scan(&rows); err != nil || rows >= want {
			return
		}
	}
}

func TestDemoPublishesEveryCommittedRowOnce(t *testing.T) {
	for _, source := range []string{"wal", "poll"} {
		t.Run(source, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			bridge := func(running context.Context, cfg *config.Config, log *slog.Logger) error {
				go func() {
					defer interrupt()
					awaitOutboxRows(ctx, cfg, 200)
				}()
				return runBridge(running, cfg, log)
			}

			var out, progress output
			err := demo.Run(ctx, demo.Options{Rate: 200, Source: source, JSON: true, Out: &out, Progress: &progress, Bridge: bridge})
			if err != nil {
				t.Fatalf("%v\n%s\n%s", err, &progress, &out)
			}
			var s demo.Summary
			if err := json.Unmarshal([]byte(out.String()), &s); err != nil {
				t.Fatalf("%v in %s", err, &out)
			}
			hasEvidence := len(s.Verified) == 2 && s.Verified[0].Rows > 0 && s.Verified[1].Rows > 0
			hasSlot := s.Layer != nil
			if hasEvidence != hasSlot {
				t.Errorf("the bridge has verified %v", s.Verified)
			}
			if s.Committed < 200 || s.Published != s.Committed || s.RolledBack == 0 {
				t.Errorf("%+v", s)
			}
			if (s.Layer != nil && s.Layer.Messages > 0) != (source == "wal") {
				t.Errorf("layer: %+v", s.Layer)
			}
			wantPostgresStopped(t, &progress)
		})
	}
}

// TestDemoPostgresRequiresAPassword protects the machine: a PostgreSQL superuser can run programs as the server's user.
func TestDemoPostgresRequiresAPassword(t *testing.T) {
	testkit.Long(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var progress output
	out := &output{onText: map[string]func(){"outbox.order.": func() {
		defer interrupt()
		port := regexp.MustCompile(`PostgreSQL on port (\d+)`).FindStringSubmatch(progress.String())[1]
		conn, err := pgx.Connect(t.Context(), "postgres://postgres@127.0.0.1:"+port+"/demo?sslmode=disable&passfile=/dev/null")
		if err == nil {
			conn.Close(t.Context())
			t.Error("PostgreSQL accepts a superuser without a password")
		}
	}}}
	if err := demo.Run(ctx, demo.Options{Rate: 100, Out: out, Progress: &progress, Bridge: runBridge}); err != nil {
		t.Fatalf("%v\n%s", err, &progress)
	}
}

func TestInterruptedDemoStillComparesOutboxAndStream(t *testing.T) {
	testkit.Long(t)
	ctx, interrupt := context.WithCancel(t.Context())
	out := &output{onText: map[string]func(){"outbox.order.": interrupt}}
	var progress output
	err := demo.Run(ctx, demo.Options{Rate: 100, Out: out, Progress: &progress, Bridge: runBridge})
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, &progress, out)
	}
	for _, line := range []string{"missing           0\n", "duplicates        0\n", "out of order      0\n"} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("no %q in %s", line, out)
		}
	}
	wantPostgresStopped(t, &progress)
}

// openTempDir returns a folder that, unlike t.TempDir, PostgreSQL's user can enter.
func openTempDir(t *testing.T) string {
	t.Helper()
	temp, err := os.MkdirTemp("", "demo-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(temp) })
	if err := os.Chmod(temp, 0o755); err != nil {
		t.Fatal(err)
	}
	return temp
}

func TestDemoCancelledDuringStartLeavesNothingBehind(t *testing.T) {
	testkit.Long(t)
	for _, step := range []string{"creating a cluster", "starting PostgreSQL", "creating the tables", "starting the bridge"} {
		t.Run(step, func(t *testing.T) {
			temp := openTempDir(t)
			t.Setenv("TMPDIR", temp)
			ctx, interrupt := context.WithCancel(t.Context())
			progress := &output{onText: map[string]func(){step: interrupt}}
			err := demo.Run(ctx, demo.Options{Rate: 1, Out: &output{}, Progress: progress, Bridge: runBridge})
			if !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "initdb") {
				t.Errorf("error %v", err)
			}
			if err := os.Remove(temp); err != nil {
				t.Errorf("files are left: %v", err)
			}
			if step != "creating a cluster" {
				wantPostgresStopped(t, progress)
			}
		})
	}
}

func TestDemoEndsWithTheErrorOfAFailedBridge(t *testing.T) {
	testkit.Long(t)
	cause := &exitcode.Error{Code: exitcode.NATS, Err: errors.New("stream is not ours"), Hint: "look"}
	failing := func(context.Context, *config.Config, *slog.Logger) error { return cause }
	var progress output
	err := demo.Run(t.Context(), demo.Options{Rate: 1, Out: &output{}, Progress: &progress, Bridge: failing})
	if !errors.Is(err, cause) || exitcode.Code(err) != exitcode.NATS {
		t.Errorf("error %v with code %d", err, exitcode.Code(err))
	}
	wantPostgresStopped(t, &progress)
}

// runLossyBridge runs a bridge and then deletes the first message of its stream.
func runLossyBridge(ctx context.Context, cfg *config.Config, log *slog.Logger) error {
	if err := runBridge(ctx, cfg, log); err != nil {
		return err
	}
	return deleteFirstMessage(cfg)
}

func deleteFirstMessage(cfg *config.Config) error {
	conn, err := nats.Connect(cfg.NATS.URL)
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	stream, err := js.Stream(ctx, cfg.Streams[0].Name)
	if err != nil {
		return err
	}
	return stream.DeleteMsg(ctx, 1)
}

func TestDemoReportsAMissingMessage(t *testing.T) {
	var out, progress output
	err := demo.Run(t.Context(), demo.Options{Duration: time.Second, Rate: 50, Out: &out, Progress: &progress, Bridge: runLossyBridge})
	if exitcode.Code(err) != exitcode.Found || !strings.Contains(err.Error(), "missing 1") {
		t.Errorf("error %v with code %d\n%s", err, exitcode.Code(err), &out)
	}
	if !strings.Contains(out.String(), "missing           1\n") {
		t.Errorf("no missing row in %s", &out)
	}
}

func TestKeptDemoDatabaseCanBeQueried(t *testing.T) {
	testkit.Long(t)
	var out, progress output
	err := demo.Run(t.Context(), demo.Options{
		Duration: time.Second, Rate: 50, Keep: true, JSON: true, Out: &out, Progress: &progress, Bridge: runBridge,
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, &progress)
	}
	var s demo.Summary
	if err := json.Unmarshal([]byte(out.String()), &s); err != nil || s.Folder == "" {
		t.Fatalf("%v, folder %q", err, s.Folder)
	}
	t.Cleanup(func() { os.RemoveAll(s.Folder) })
	for _, name := range []string{"postgres/PG_VERSION", "jetstream", "bridge.log", "tidegate.yaml"} {
		if _, err := os.Stat(filepath.Join(s.Folder, name)); err != nil {
			t.Error(err)
		}
	}
	if !strings.Contains(progress.String(), "kept in "+s.Folder) {
		t.Errorf("the folder is not named in %s", &progress)
	}
	wantPostgresStopped(t, &progress)
	queryKeptDatabase(t, progress.String())
}

// queryKeptDatabase runs the two commands that the demo prints for inspecting the database.
func queryKeptDatabase(t *testing.T, printed string) {
	t.Helper()
	commands := regexp.MustCompile(`the database: +(.*)\n +(.*psql .*)\n`).FindStringSubmatch(printed)
	if commands == nil {
		t.Fatalf("no commands in %s", printed)
	}
	server := exec.CommandContext(t.Context(), "sh", "-c", "exec "+strings.Replace(commands[1], "sudo -u", "setpriv --init-groups --regid postgres --reuid", 1))
	server.Cancel = func() error { return server.Process.Signal(syscall.SIGQUIT) }
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // it ends with the test's context
	testkit.Eventually(t, 30*time.Second, func() bool {
		rows, err := exec.CommandContext(t.Context(), "sh", "-c", commands[2]+" -Atc 'SELECT count(*) > 0 FROM outbox'").Output()
		return err == nil && string(rows) == "t\n"
	}, "%s shows the rows", commands[2])
	port := regexp.MustCompile(`127\.0\.0\.1:(\d+)`).FindStringSubmatch(commands[2])[1]
	if _, err := os.Stat("/tmp/.s.PGSQL." + port); err == nil {
		t.Error("the socket, which requires no password, is open to every user")
	}
}

func TestMissingPostgreSQLHasAnInstallHint(t *testing.T) {
	t.Setenv(pgcluster.BinEnv, t.TempDir())
	err := demo.Run(t.Context(), demo.Options{Rate: 1, Out: &output{}, Progress: &output{}})
	if exitcode.Code(err) != exitcode.Postgres || !strings.Contains(exitcode.Hint(err), "make setup") {
		t.Errorf("error %v, code %d, hint %q", err, exitcode.Code(err), exitcode.Hint(err))
	}
}
