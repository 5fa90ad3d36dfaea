package testkit

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// HostedPG requires TLS and a password for TCP connections, as a managed service does.
func HostedPG(certs *Certs) PGOption {
	return func(o *pgcluster.Options) {
		PGTLS(certs)(o)
		Password(rand.Text())(o)
	}
}

// Owner hands the database at a URL to a new role, and returns the URL with that role. Like the administrator of a managed service,
// the role is no superuser, but may replicate and create roles. Before PostgreSQL 16 it cannot give REPLICATION to others.
func (pg *PG) Owner(t testing.TB, database string) string {
	t.Helper()
	u := parsePGURL(t, database)
	name, password := path.Base(u.Path), rand.Text()
	pg.admin(t, name, fmt.Sprintf(`CREATE ROLE owner_%[1]s LOGIN CREATEROLE REPLICATION PASSWORD '%[2]s';
		GRANT pg_monitor TO owner_%[1]s WITH ADMIN OPTION; ALTER DATABASE %[1]s OWNER TO owner_%[1]s`, name, password))
	u.User = url.UserPassword("owner_"+name, password)
	return u.String()
}

// HostedPooler starts PgBouncer in transaction mode, and returns the URL that leads through it to a database. It requires TLS and
// checks each login against the role's current password. It serves all roles but the superuser, also those created later, and
// outlasts restarts of the cluster. settings are further lines of pgbouncer.ini.
func (pg *PG) HostedPooler(t testing.TB, certs *Certs, database string, settings ...string) string {
	t.Helper()
	// The Unix socket needs no password, so a rotation concerns only the logins of clients.
	socket := Value[string](t, pg.URL("postgres"), "SHOW unix_socket_directories")
	info, err := os.Stat(socket)
	if err != nil {
		t.Fatal(err)
	}
	account := "nobody"
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		if owner, err := user.LookupId(strconv.Itoa(int(stat.Uid))); err == nil {
			account = owner.Username
		}
	}
	u := parsePGURL(t, database)
	target := fmt.Sprintf("%s = host=%s port=%d auth_user=%s", path.Base(u.Path), socket, pg.Port(), pgcluster.Superuser)
	address := startBouncer(t, account, target, append([]string{
		"auth_type = scram-sha-256", "auth_file = users.txt", "auth_query = SELECT usename, passwd FROM pg_shadow WHERE usename = $1",
		"client_tls_sslmode = require", "client_tls_cert_file = server.crt", "client_tls_key_file = server.key",
		"default_pool_size = 10", "server_login_retry = 1", "query_wait_timeout = 5",
		"server_round_robin = 1", // clients change sessions as often as possible
	}, settings...), map[string]string{
		"server.crt": string(certs.ServerCert), "server.key": string(certs.ServerKey), "users.txt": `"` + pgcluster.Superuser + `" ""` + "\n",
	})
	u.Host = withoutCancels(t, address, certs)
	return u.String()
}

// RotatePassword gives a role a new password now, and after each interval until the test ends. It returns the file with the
// password, which is replaced atomically just after each change. While the cluster is down, the password stays.
func (pg *PG) RotatePassword(t testing.TB, role string, interval time.Duration) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "password")
	rotate := func(ctx context.Context) error {
		conn, err := pg.Connect(ctx, "postgres")
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		password := rand.Text()
		sql := "SET synchronous_commit = local; ALTER ROLE " + pgx.Identifier{role}.Sanitize() + " PASSWORD '" + password + "'"
		if _, err := conn.Exec(ctx, sql); err != nil {
			return err
		}
		if err := errors.Join(os.WriteFile(file+".new", []byte(password), 0o600), os.Rename(file+".new", file)); err != nil {
			t.Error(err)
		}
		return nil
	}
	if err := rotate(t.Context()); err != nil {
		t.Fatal(err)
	}
	repeatUntilEnd(t, interval, func(ctx context.Context) { _ = rotate(ctx) }) // the next one repairs a change whose answer was lost
	return file
}

// SessionState is a query for what clients have left in a session, as text. It is empty for a new session. PgBouncer itself sets
// five parameters for each client, so those count only if their value is not the default.
const SessionState = `SELECT coalesce(string_agg(state, ', ' ORDER BY state), '') FROM (
	SELECT name || '=' || setting FROM pg_settings WHERE source = 'session'
		AND name NOT IN ('application_name', 'transaction_isolation', 'transaction_read_only', 'transaction_deferrable')
		AND (setting <> reset_val OR name NOT IN ('client_encoding', 'DateStyle', 'TimeZone', 'standard_conforming_strings'))
	UNION ALL SELECT name || '=' || current_setting(name) FROM unnest('{transaction_isolation,transaction_read_only}'::text[]) name
		WHERE current_setting(name) <> current_setting('default_' || name)
	UNION ALL SELECT 'role ' || current_user WHERE current_user <> session_user
	UNION ALL SELECT 'prepared statement ' || name FROM pg_prepared_statements
	UNION ALL SELECT 'cursor ' || name FROM pg_cursors WHERE is_holdable
	UNION ALL SELECT 'advisory lock ' || objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
	UNION ALL SELECT 'LISTEN ' || pg_listening_channels()
	UNION ALL SELECT 'temporary table ' || relname FROM pg_class WHERE relnamespace = pg_my_temp_schema()) s (state)`

// ProbePool shares the pool at a URL as an application would, until the test ends. The test fails if the probe gets a session with
// any SessionState, or never gets one at all. passwordFile is that of RotatePassword, or "" for the password in the URL.
func ProbePool(t testing.TB, pooled, passwordFile string) {
	t.Helper()
	config, err := pgx.ParseConfig(pooled)
	if err != nil {
		t.Fatal(err)
	}
	var conn *pgx.Conn
	seen := map[string]bool{}
	probe := func(ctx context.Context) {
		if conn == nil || conn.IsClosed() {
			if password, err := os.ReadFile(passwordFile); err == nil {
				config.Password = string(password)
			}
			if conn, err = pgx.ConnectConfig(ctx, config); err != nil {
				return
			}
		}
		var state string
		if err = conn.QueryRow(ctx, SessionState, pgx.QueryExecModeExec).Scan(&state); err != nil {
			return
		}
		if state != "" && !seen[state] {
			t.Errorf("the application got a pooled session with %s", state)
		}
		seen[state] = true
	}
	t.Cleanup(func() {
		if len(seen) == 0 {
			t.Errorf("the probe never got a pooled session: %v", err)
		}
		if conn != nil {
			_ = conn.Close(context.Background())
		}
	})
	probe(t.Context())
	repeatUntilEnd(t, 100*time.Millisecond, probe)
}

// repeatUntilEnd calls do after each interval, until the test ends.
func repeatUntilEnd(t testing.TB, interval time.Duration, do func(context.Context)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(interval):
				ctx, cancel := context.WithTimeout(t.Context(), Patience(startTimeout))
				do(ctx)
				cancel()
			}
		}
	})
}
