package versions_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestGeneratedColumnsDoNotSurpriseTheApplication requires a key identity from PostgreSQL 18 on, and a warning before.
func TestGeneratedColumnsDoNotSurpriseTheApplication(t *testing.T) {
	url, file := testkit.Postgres(t).PlainDatabase(t), filepath.Join(t.TempDir(), "tidegate.yaml")
	run := func(args ...string) string {
		t.Helper()
		code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: args})
		if code != 0 {
			t.Fatalf("%s ended with %d: %s", args[0], code, output)
		}
		return output
	}
	testkit.Exec(t, url, "CREATE TABLE piers (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED); INSERT INTO piers VALUES (1, 1)")
	said := run("init", "--url", url, "--nats-url", testkit.NATS(t).URL(), "--table", "piers", "-o", file)
	testkit.Exec(t, url, run("init", "--sql", "--config", file))
	found := run("doctor", "--json", "--config", file)
	old := testkit.Value[bool](t, url, "SELECT current_setting('server_version_num')::int < 180000")
	if strings.Contains(said, "no previous") == old {
		t.Errorf("init says:\n%s", said)
	}
	if strings.Contains(found, "generated column twice") != old || strings.Contains(found, "not FULL") {
		t.Errorf("doctor says:\n%s", found)
	}
	if !old {
		testkit.Exec(t, url, "ALTER TABLE piers ADD thrice int GENERATED ALWAYS AS (3 * n)")
	}
	testkit.Exec(t, url, "UPDATE piers SET n = 2; DELETE FROM piers")
}
