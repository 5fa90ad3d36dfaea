package recipes_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRecoveryAfterTwoDatabasesHaveSwappedNames(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, testkit.Password("hunter2"))
	p := project{urlOf: pg.URL, nats: testkit.NATS(t), kind: "wal"}.inNewDatabase(t, "app")
	p.publishSeed(1)
	admin := pg.URL("postgres")
	slots := func() string {
		return testkit.Value[string](t, admin, "SELECT string_agg(database, ' ') FROM pg_replication_slots WHERE NOT temporary")
	}
	testkit.Exec(t, admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'app'")
	for _, sql := range []string{"CREATE DATABASE restored TEMPLATE app", "ALTER DATABASE app RENAME TO former", "ALTER DATABASE restored RENAME TO app"} {
		testkit.Exec(t, admin, sql)
	}

	p.wantFailure("tidegate run", "has taken the name of that one, run tidegate recover")
	p.wantFailure("TIDEGATE_SOURCE_NAME=another tidegate recover --yes", "may be another source's")
	if got := slots(); got != "former" {
		t.Fatalf("after the recovery of another source, the slots are in %q", got)
	}

	if out := p.run("tidegate recover --yes"); strings.Contains(out, "afresh") {
		t.Errorf("the recovery suggests a reset:\n%s", out)
	}
	if got := slots(); got != "app" {
		t.Errorf("the slots are in %q, want only one in app", got)
	}
	messages(t, p.nats.JetStream(t), "OUTBOX", 1)
}
