package acceptance_test

import (
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// altered returns a database URL with another user, password, database or other parameters.
func altered(t *testing.T, dsn string, alter func(*url.URL)) string {
	t.Helper()
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	alter(u)
	return u.String()
}

func TestPostgresConnectionErrorsAreExplained(t *testing.T) {
	t.Parallel()
	certs, foreign := testkit.NewCerts(t, "app"), testkit.NewCerts(t, "app")
	pg := testkit.Postgres(t, testkit.Password("hunter2"), testkit.PGTLS(certs))
	s := systemOn(t, pg, pg.PlainDatabase(t))
	s.runOnce(t)
	testkit.Exec(t, s.url, "CREATE ROLE reader LOGIN PASSWORD 'hunter2'; CREATE ROLE outsider LOGIN REPLICATION PASSWORD 'hunter2'")
	testkit.Exec(t, s.url, "REVOKE CONNECT ON DATABASE "+s.slot(t)+" FROM PUBLIC; GRANT CONNECT ON DATABASE "+s.slot(t)+" TO reader")
	as := func(user string) func(*url.URL) {
		return func(u *url.URL) { u.User = url.UserPassword(user, "hunter2") }
	}
	for name, tc := range map[string]struct {
		alter func(*url.URL)
		want  refusal
	}{
		"password": {
			func(u *url.URL) { u.User = url.UserPassword("postgres", "secret") },
			refusal{exitcode.Postgres, []string{"28P01", `user "postgres"`}, "check user and password in postgres.url"},
		},
		"role": {
			as("nobody_here"),
			refusal{exitcode.Postgres, []string{`"nobody_here"`}, "postgres.url"},
		},
		"database": {
			func(u *url.URL) { u.Path = "/nowhere" },
			refusal{exitcode.Postgres, []string{"3D000", `"nowhere"`}, "check the database name in postgres.url"},
		},
		"TLS off although the server requires it": {
			func(u *url.URL) { u.RawQuery = "sslmode=disable" },
			refusal{exitcode.Postgres, []string{"28000", "no encryption"}, "sslmode=require"},
		},
		"certificate of an unknown authority": {
			func(u *url.URL) { u.RawQuery = "sslmode=verify-full&sslrootcert=" + foreign.CAFile },
			refusal{exitcode.Postgres, []string{"certificate"}, "sslrootcert"},
		},
		"no CONNECT": {
			as("outsider"),
			refusal{exitcode.Postgres, []string{"42501", "permission denied for database"}, "GRANT CONNECT"},
		},
		"no REPLICATION": {
			as("reader"),
			refusal{exitcode.Postgres, []string{"42501", "to start", "sender"}, `" REPLICATION; on RDS`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s.wantRefusal(t, change{"TIDEGATE_POSTGRES_URL": altered(t, s.url, tc.alter)}, tc.want)
		})
	}
	s.wantRecovery(t, change{"TIDEGATE_POSTGRES_URL": altered(t, s.role.URL, func(u *url.URL) {
		u.Host, u.RawQuery = "localhost:"+u.Port(), "sslmode=verify-full&sslrootcert="+certs.CAFile
	})})
}

func TestTLSErrorOfAServerWithoutTLSIsExplained(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	s.wantRefusal(t, change{"TIDEGATE_POSTGRES_URL": strings.Replace(s.role.URL, "sslmode=disable", "sslmode=require", 1)},
		refusal{exitcode.Postgres, []string{"TLS", "server refused TLS connection"}, "sslmode=disable"})
	s.wantRecovery(t, nil)
}

// TestBridgeRetriesUnreachablePostgres checks that the bridge retries: a wrong port looks like a server that is being restarted.
func TestBridgeRetriesUnreachablePostgres(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	wrong := altered(t, s.role.URL, func(u *url.URL) { u.Host = "127.0.0.1:" + strconv.Itoa(port) })
	p := s.launch(t, change{"TIDEGATE_POSTGRES_URL": wrong, "TIDEGATE_HTTP_READY_GRACE": "100ms"})
	wantRetries(t, p, "127.0.0.1:"+strconv.Itoa(port))
	stop(t, p)
	s.wantRecovery(t, nil)
}

// wantRetries checks that the bridge keeps retrying, names what it cannot reach, and is alive but not ready.
func wantRetries(t *testing.T, p *testkit.Process, what string) {
	t.Helper()
	const again = `"msg":"session failed; retrying"`
	testkit.Eventually(t, 20*time.Second, func() bool { return strings.Count(p.Log(), again) >= 3 }, "the bridge retries")
	if !contains(p.Log(), what) {
		t.Errorf("the log does not name %q", what)
	}
	var text string
	testkit.Eventually(t, 20*time.Second, func() bool {
		status, body := p.Get(t, "/readyz")
		text = body
		return status == 503
	}, "the bridge is not ready")
	if !contains(text, what) {
		t.Errorf("/readyz does not name %q: %s", what, text)
	}
	if status, _ := p.Get(t, "/livez"); status != 200 {
		t.Errorf("/livez returns %d while the bridge retries", status)
	}
}

func TestUnsuitablePostgresSettingsAreRefused(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, testkit.Conf("wal_level", "replica"))
	s := systemOn(t, pg, pg.PlainDatabase(t))
	s.insert(t, 3)
	publish := change{"TIDEGATE_SLOT_SNAPSHOT": "publish"}
	s.wantRefusal(t, publish, refusal{exitcode.Postgres, []string{"wal_level", "replica"}, "ALTER SYSTEM SET wal_level = logical"})

	pg.Set(t, "wal_level", "logical")
	pg.Set(t, "synchronous_standby_names", "*")
	pg.Restart(t, testkit.Fast)
	s.wantRefusal(t, publish, refusal{exitcode.Postgres, []string{"synchronous_standby_names", "tidegate_" + s.slot(t)}, "ALTER SYSTEM SET synchronous_standby_names"})

	pg.Set(t, "synchronous_standby_names", "")
	if err := pg.Reload(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*time.Second, func() bool {
		return testkit.Value[string](t, s.url, "SELECT current_setting('synchronous_standby_names')") == ""
	}, "the setting is reloaded")
	s.wantRecovery(t, publish)
}
