package login_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestServerLostDuringAPoolersLoginIsAnOutage(t *testing.T) {
	t.Parallel()
	certs := testkit.NewCerts(t, "gate")
	pg := testkit.Postgres(t, testkit.HostedPG(certs))
	admin := pg.PlainDatabase(t)
	const view = "CREATE OR REPLACE VIEW logins AS SELECT usename, passwd FROM pg_shadow"
	testkit.Exec(t, admin, view)
	pooled := pg.HostedPooler(t, certs, pg.Owner(t, admin), "auth_query = SELECT * FROM logins WHERE usename = $1")
	cfg := load(t, "url: %q", pooled)
	connect := func(url string) error {
		conn, err := pgconn.Connect(t.Context(), url)
		if err != nil {
			return err
		}
		return conn.Close(t.Context())
	}
	must(t, cfg.Login(t.Context(), pooled, connect))
	testkit.Exec(t, admin, view+" WHERE pg_terminate_backend(pg_backend_pid())")
	if err := cfg.Login(t.Context(), pooled, connect); err == nil || !slot.Transient(err) {
		t.Errorf("the login ends with %v, want an error that is retried", err)
	}
}
