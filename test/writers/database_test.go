package writers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// database has the tables of tidegate migrate up, which belong to a role that is no superuser.
type database struct {
	t       testing.TB
	program *testkit.Program
	// url is the superuser's, and owner that of the role ownerName.
	url, owner, ownerName string
}

func newDatabase(t testing.TB, pg *testkit.PG, url string, program *testkit.Program, migrateFlags ...string) *database {
	t.Helper()
	d := &database{t: t, program: program, url: url, owner: pg.Owner(t, url)}
	d.ownerName = testkit.Value[string](t, d.owner, "SELECT current_user::text")
	d.tidegate(append([]string{"migrate", "up"}, migrateFlags...)...)
	return d
}

// tidegate runs a command as the owner.
func (d *database) tidegate(args ...string) {
	d.t.Helper()
	if code, out := d.program.Run(d.t, testkit.Patience(time.Minute), testkit.Call{Args: append(args, "--url", d.owner)}); code != 0 {
		d.t.Fatalf("tidegate %s: exit code %d\n%s", strings.Join(args, " "), code, out)
	}
}

func pollingConfig(postgresURL, natsURL string) string {
	return fmt.Sprintf(`
source: {name: app, kind: poll}
postgres: {url: %q}
nats: {url: %q}
streams: [{name: OUTBOX, max_age: 0}]
outboxes: [{table: public.outbox, stream: OUTBOX}]
`, postgresURL, natsURL)
}

// prepareForPolling runs the SQL of tidegate init --sql.
func (d *database) prepareForPolling() {
	d.t.Helper()
	file := filepath.Join(d.t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(pollingConfig(d.url, "nats://127.0.0.1:1")), 0o600); err != nil {
		d.t.Fatal(err)
	}
	script, err := exec.CommandContext(d.t.Context(), d.program.Path(), "init", "--sql", "--config", file, "--role", d.ownerName+"_bridge").Output()
	if err != nil {
		d.t.Fatalf("tidegate init --sql: %v", err)
	}
	testkit.Exec(d.t, d.url, string(script))
}

// client runs a program of PostgreSQL, and returns its output. options are settings of its sessions, as in PGOPTIONS.
func client(t testing.TB, options, name string, args ...string) string {
	t.Helper()
	dir, err := pgcluster.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, name), args...)
	cmd.Env = append(os.Environ(), "PGOPTIONS="+options)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}
