package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestStatusAndExplainKnowTables(t *testing.T) {
	testkit.Long(t)
	url, server := testkit.Postgres(t).PlainDatabase(t), testkit.NATS(t)
	testkit.Exec(t, url, "CREATE TABLE piers (id int PRIMARY KEY, name text); CREATE TABLE berths (pier int, side text, PRIMARY KEY (pier, side))")
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	const tables = "tables: [{table: public.piers, columns: [name]}, {table: public.berths, columns: []}]"
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, statusConfig+tables, url, server.URL(), port), 0o600); err != nil {
		t.Fatal(err)
	}
	shows := func(wantCode int, pattern string, args ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			out, code := runCommand(append(args, "--config", file)...)
			t.Logf("%v ended with %d:\n%s", args, code, out)
			return code == wantCode && regexp.MustCompile("(?s)"+pattern).MatchString(out)
		}, "%v shows %s", args, pattern)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var bridge sync.WaitGroup
	defer bridge.Wait()
	defer stop()
	bridge.Go(func() {
		if err := runBridge(ctx, cfg, slog.New(slog.NewTextHandler(t.Output(), nil))); err != nil {
			t.Error(err)
		}
	})
	shows(0, "level +OK.*public.piers: streaming", "status")

	testkit.Exec(t, url, "INSERT INTO piers VALUES (7, 'a'); UPDATE piers SET name = 'b'; INSERT INTO berths VALUES (7, 'far north')")
	shows(0, `^PUBLISHED .*"changed".*state +published.*created\.7.*changed\.7.*in table +true`, "explain", "public.piers:007")
	shows(0, `^PUBLISHED .*"created".*state +published`, "explain", "public.berths:{7,far north}")
	shows(exitcode.Found, "NOT FOUND", "explain", "public.piers:8")
	for _, bad := range []string{"7", "public.piers:x", "public.berths:7", "public.berths:{7}", "public.berths:{7,NULL}"} {
		shows(exitcode.Usage, "", "explain", bad)
	}
	testkit.Exec(t, url, "TRUNCATE berths; UPDATE piers SET name = repeat('x', 2000000)")
	shows(0, `"truncated".*in table +false`, "explain", `public.berths:{7,"far north"}`)
	shows(0, "state +parked", "explain", "public.piers:7")

	testkit.Exec(t, url, "ALTER TABLE piers ALTER id TYPE bigint")
	shows(0, "parked.*level +WARN.*public.piers: postponed.*have changed", "status")
	testkit.Exec(t, url, "DROP TABLE berths")
	shows(exitcode.Found, "does not exist.*level +CRITICAL.*public.berths: suspended", "status")
	shows(0, "state is suspended", "explain", `public.berths:{7,"far north"}`)
	stop()
	bridge.Wait()
	shows(exitcode.Found, `"state": "suspended".*"tables_from_checkpoint": true`, "status", "--json")
	server.Kill9(t)
	shows(0, "The state of the tables cannot be read", "status")
}
