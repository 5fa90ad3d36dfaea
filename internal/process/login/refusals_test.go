package login_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestServiceEndsOnlyIfAStartMayHelp(t *testing.T) {
	systemd, volume := t.TempDir(), t.TempDir()
	t.Setenv("CREDENTIALS_DIRECTORY", systemd)
	must(t, os.Mkdir(volume+"/..data", 0o700))
	write(t, volume+"/..data/token", secret)
	must(t, os.Symlink("..data/token", volume+"/token"))
	const never = time.Hour
	refused := []error{nats.ErrAuthorization}
	for name, tc := range map[string]struct {
		key     string
		results []error // of one login each second, over and over
		want    time.Duration
	}{
		"value":              {"token: " + secret, refused, 30 * time.Second},
		"file":               {"token_file: " + file(t, secret), refused, 30 * time.Second},
		"systemd":            {"token_file: " + write(t, systemd+"/token", secret), refused, 10 * time.Second},
		"volume":             {"token_file: " + volume + "/token", refused, never},
		"short refusals":     {"token: " + secret, []error{nats.ErrAuthorization, nats.ErrAuthorization, nil}, never},
		"outage":             {"token: " + secret, []error{nats.ErrNoServers}, never},
		"missing permission": {"token: " + secret, []error{nats.ErrPermissionViolation}, never},
		"one server is down": {"token: " + secret, []error{nats.ErrAuthorization, nats.ErrNoServers}, 30 * time.Second},
	} {
		cfg, _, err := config.Load(config.Options{File: file(t, fmt.Sprintf("postgres: {url: %q}\nnats: {%s}", nowhere, tc.key)), Environ: []string{}})
		must(t, err)
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := cfg.Supervise(t.Context(), func(ctx context.Context) error {
				for i := 0; time.Since(began) < never && ctx.Err() == nil; i++ {
					cfg.NATSLogin(tc.results[i%len(tc.results)])
					_ = retry.Sleep(ctx, time.Second)
				}
				return nil
			})
			if took := time.Since(began); took != tc.want || (took != never) != (errors.Is(err, nats.ErrAuthorization) && exitcode.Code(err) == exitcode.NATS) {
				t.Errorf("%s: ended after %s with %v, want %s", name, took, err, tc.want)
			}
		})
	}
}

func freeAddress(t *testing.T) string {
	t.Helper()
	port, err := pgcluster.FreePort()
	must(t, err)
	return fmt.Sprint("127.0.0.1:", port)
}

// The files stay as they are, like the copies that systemd makes for one start.
func TestServicesEndWhenACopiedSecretIsRefused(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	db, open, closed, dir := newDatabase(t), testkit.NATS(t), testkit.NATS(t, testkit.NATSToken(secret)), t.TempDir()
	ofPostgres := fmt.Sprintf("postgres: {url: %q, password_file: %s}\nnats: {url: %q}\nmonitor: {interval: 1s}\n", db.url, write(t, filepath.Join(dir, "password"), secret), open.URL())
	ofNATS := fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q, token_file: %s}\n", testkit.SharedPostgres(t).PlainDatabase(t), closed.BareURL(), dir+"/password")
	const polls = "source: {name: polled, kind: poll}\n"
	run(t, ofPostgres, 0, "migrate", "up")
	run(t, ofNATS, 0, "migrate", "up")
	call := func(config string, args ...string) testkit.Call {
		return testkit.Call{Args: args, Config: config, Env: map[string]string{"CREDENTIALS_DIRECTORY": dir}}
	}
	monitor := func() testkit.Call {
		at := freeAddress(t)
		c := call(ofPostgres, "monitor", "--monitor-listen", at)
		c.Env["TIDEGATE_HTTP_LISTEN"] = at
		return c
	}
	want := map[*testkit.Process]int{}
	want[start(t, call(ofPostgres, "run"))] = exitcode.Postgres
	want[start(t, call(ofPostgres, "maintain", "--every", "1s"))] = exitcode.Postgres
	want[start(t, monitor())] = exitcode.Postgres
	want[start(t, call(polls+ofNATS, "run"))] = exitcode.NATS
	db.rotate(t, token)
	closed.Reconfigure(t, testkit.NATSToken(secret+"2"))
	want[testkit.Binary(t).Start(t, monitor())] = exitcode.Postgres // started before the file was renewed
	for p, code := range want {
		if got := p.Wait(t, patience); got != code {
			t.Errorf("exit code %d, want %d:\n%s", got, code, p.Log())
		}
		wantText(t, p.Log(), "log in: refused for")
	}
}

// RDS accepts a token for SQL, and by default refuses it for replication.
func TestFirstReplicationLoginIsRefusedWithAHint(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	db.exec(t, "CREATE ROLE rds_replication")
	config := fmt.Sprintf("postgres: {url: %q, password: %s}\nnats: {url: %q}\n", refuseReplication(t, db.url), secret, testkit.NATS(t).URL())
	run(t, config, 0, "migrate", "up")
	for command, want := range map[string]string{"run": "an IAM token needs the parameter", "doctor": "set the parameter"} {
		code, out := testkit.Binary(t).Run(t, patience, testkit.Call{Args: []string{command}, Config: config})
		if wantText(t, strings.Join(strings.Fields(out), " "), want+" rds.iam_auth_for_replication = 1"); code == 0 {
			t.Errorf("%s: exit code 0", command)
		}
	}
}

// refuseReplication returns the URL of a proxy that refuses the password of each replication connection.
func refuseReplication(t *testing.T, server string) string {
	t.Helper()
	u, err := url.Parse(server)
	must(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	target := u.Host
	serve := func(client net.Conn) {
		defer client.Close()
		var seen bytes.Buffer
		backend := pgproto3.NewBackend(io.TeeReader(client, &seen), client)
		first, _ := backend.ReceiveStartupMessage()
		if m, ok := first.(*pgproto3.StartupMessage); ok && m.Parameters["replication"] != "" {
			backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: `password authentication failed for user "gate"`})
			_ = backend.Flush()
			return
		}
		if conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", target); err == nil {
			go func() { _, _ = io.Copy(conn, io.MultiReader(&seen, client)); _ = conn.Close() }()
			_, _ = io.Copy(client, conn)
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go serve(client)
		}
	}()
	u.Host, u.RawQuery = listener.Addr().String(), "sslmode=disable"
	return u.String()
}
