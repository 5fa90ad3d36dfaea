package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testscript.Main(m, map[string]func(){"tidegate": main}) }

// TestScripts runs the commands as a user types them. For scripts whose name begins with "postgres", $DATABASE and
// $PLAIN are the URLs of two databases, with and without PostGIS.
func TestScripts(t *testing.T) {
	postgres := sync.OnceValue(func() *testkit.PG { return testkit.SharedPostgres(t) })
	withNATS := []string{"script-postgres_snapshot", "script-postgres_due", "script-postgres_redeliver"}
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", "script"),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PLANTED_BUG", os.Getenv("PLANTED_BUG")) // test/mutants switches a planted bug on with it
			if strings.HasPrefix(filepath.Base(env.WorkDir), "script-postgres") {
				env.Setenv("DATABASE", postgres().Database(t))
				env.Setenv("PLAIN", postgres().PlainDatabase(t))
			}
			if name := filepath.Base(env.WorkDir); strings.HasPrefix(name, "script-postgres_parked") || slices.Contains(withNATS, name) {
				env.Setenv("TIDEGATE_POSTGRES_URL", env.Getenv("DATABASE"))
				env.Setenv("TIDEGATE_NATS_URL", testkit.NATS(t).URL())
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"sql": runSQL, "lockmigrations": lockMigrations, "waitblocked": waitBlocked, "until": until, "capture": capture},
	})
}

// until repeats a command until its standard output matches: until REGEXP COMMAND…
func until(ts *testscript.TestScript, _ bool, args []string) {
	want := regexp.MustCompile("(?m)" + args[0])
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for ts.Exec(args[1], args[2:]...) != nil || !want.MatchString(ts.ReadFile("stdout")) {
		select {
		case <-ctx.Done():
			ts.Fatalf("%v did not print %q within two minutes:\n%s%s", args[1:], args[0], ts.ReadFile("stdout"), ts.ReadFile("stderr"))
		case <-tick.C:
		}
	}
}

// capture sets a variable to the first group of a match in the standard output of the previous command: capture NAME REGEXP
func capture(ts *testscript.TestScript, _ bool, args []string) {
	match := regexp.MustCompile("(?m)" + args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if match == nil {
		ts.Fatalf("no match for %q", args[1])
	}
	ts.Setenv(args[0], match[1])
}

// runSQL executes a statement at a URL: sql URL STATEMENT…. If the statement is "stdout", it executes the standard
// output of the previous command instead.
func runSQL(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: sql URL STATEMENT...")
	}
	conn, err := pgx.Connect(context.Background(), args[0])
	ts.Check(err)
	defer conn.Close(context.Background())
	statement := strings.Join(args[1:], " ")
	if statement == "stdout" {
		statement = ts.ReadFile("stdout")
	}
	_, err = conn.Exec(context.Background(), statement)
	if neg != (err != nil) {
		ts.Fatalf("%s: %v", statement, err)
	}
}

// lockMigrations holds the migration lock until the end of the script, as a running migration would.
func lockMigrations(ts *testscript.TestScript, _ bool, args []string) {
	conn, err := pgx.Connect(context.Background(), args[0])
	ts.Check(err)
	ts.Defer(func() { conn.Close(context.Background()) })
	_, err = conn.Exec(context.Background(), "SELECT pg_advisory_lock(x'7469646567617465'::bigint)")
	ts.Check(err)
}

// waitBlocked waits until a session waits for the migration lock.
func waitBlocked(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, args[0])
	ts.Check(err)
	defer conn.Close(context.Background())
	for waiting := false; !waiting; {
		const query = "SELECT EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database WHERE locktype = 'advisory' AND NOT granted AND datname = current_database())"
		ts.Check(conn.QueryRow(ctx, query).Scan(&waiting))
	}
}
