package acceptance_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// With sslmode=prefer, which is the default, pgx tries to log in with TLS and then without.
func TestRefusedLoginIsReportedByTheAttemptThatDecided(t *testing.T) {
	t.Parallel()
	nats, program := testkit.NATS(t), testkit.PlainBinary(t)
	hba := testkit.HBA("host all postgres 127.0.0.1/32 trust", "hostnossl all ghost 127.0.0.1/32 trust", "hostnossl all app,busy 127.0.0.1/32 scram-sha-256")
	for server, options := range map[string][]testkit.PGOption{
		"without TLS":              {hba},
		"admits roles without TLS": {hba, testkit.PGTLS(testkit.NewCerts(t, "app"))},
	} {
		pg := testkit.Postgres(t, options...)
		testkit.Exec(t, pg.URL("postgres"), "CREATE ROLE app LOGIN PASSWORD 'right'; CREATE ROLE busy LOGIN PASSWORD 'right' CONNECTION LIMIT 0")
		for _, c := range []struct{ login, database, want string }{
			{"app:right", "mistyped", `does not exist (SQLSTATE 3D000)`},
			{"app:wrong", "postgres", "password authentication failed"},
			{"ghost", "postgres", `does not exist (SQLSTATE 28000)`},
			{"busy:right", "postgres", "too many connections"},
			{"stranger", "postgres", "no pg_hba.conf entry"},
		} {
			url := fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s", c.login, pg.Port(), c.database)
			check := func(command, out string) {
				t.Helper()
				misleads := strings.Contains(out, "tls error") || strings.Contains(out, "sslmode") || strings.Contains(out, "pg_hba") && c.login != "stranger"
				if misleads || !strings.Contains(out, c.want) {
					t.Errorf("%s as %s, server %s: want only %q:\n%s", command, c.login, server, c.want, out)
				}
			}
			_, out := program.Run(t, time.Minute, testkit.Call{Args: []string{"init", "--url", url, "--output", filepath.Join(t.TempDir(), "tidegate.yaml")}})
			check("init", out)
			config := fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q}\noutboxes: [{table: public.outbox}]\n", url, nats.URL())
			for _, command := range []string{"doctor", "status", "migrate up"} {
				_, out := program.Run(t, time.Minute, testkit.Call{Args: strings.Fields(command), Config: config})
				check(command, out)
			}
			bridge := program.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
			if c.login == "busy:right" { // it tries again
				bridge.WaitLog(t, time.Minute, "retrying")
				bridge.Kill(t)
			} else {
				bridge.Wait(t, time.Minute)
			}
			check("run", bridge.Log())
		}
	}
}
