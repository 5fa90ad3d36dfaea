package main

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestInitChoosesAFreeSlotName(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	first, second := pg.PlainDatabase(t), pg.PlainDatabase(t)
	free := "tidegate_" + testkit.Value[string](t, second, "SELECT current_database()::text")
	want := func(url, name string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "tidegate.yaml")
		if code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"init", "--url", url, "-o", file}}); code != 0 {
			t.Fatalf("init ended with %d: %s", code, output)
		}
		cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
		if err != nil {
			t.Fatal(err)
		}
		if cfg.Slot.Name != name {
			t.Errorf("slot.name is %s, want %s", cfg.Slot.Name, name)
		}
	}
	for _, url := range []string{first, second} {
		if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Exec(t, first, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	want(first, "tidegate")
	want(second, free)
	testkit.Exec(t, first, "SELECT pg_create_physical_replication_slot($1)", free)
	want(second, free+"_2")
	testkit.Exec(t, second, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", free+"_2")
	want(second, free+"_2")
}

// initOutput runs init in a new database that has the tables of setup.
func initOutput(t *testing.T, setup, kind string) string {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, setup)

	args := []string{"init", "--url", url, "--source-kind", kind, "-o", filepath.Join(t.TempDir(), "tidegate.yaml")}
	code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: args})
	if code != 0 {
		t.Fatalf("init ended with %d: %s", code, output)
	}
	return output
}

func TestInitAdvisesMigrateOnlyIfTheNameIsFree(t *testing.T) {
	t.Parallel()
	const columns = "(tenant uuid, seq bigint, kind text, published_at timestamptz, PRIMARY KEY (tenant, seq))"
	for setup, want := range map[string]bool{
		"CREATE TABLE outbox " + columns:                        false,
		"CREATE VIEW outbox AS SELECT 1":                        false,
		"CREATE SCHEMA app; CREATE TABLE app.outbox " + columns: true,
	} {
		for _, kind := range []string{"wal", "poll"} {
			if output := initOutput(t, setup, kind); strings.Contains(output, "migrate up") != want {
				t.Errorf("%s, after %s:\n%s", kind, setup, output)
			}
		}
	}
}

func TestInitWarnsOfRowsThatARelayMayHaveSent(t *testing.T) {
	t.Parallel()
	const (
		table = "CREATE TABLE outbox (id bigserial PRIMARY KEY, topic text, payload jsonb);"
		row   = "INSERT INTO outbox (topic, payload) VALUES ('orders', '{}');"
		mark  = "ALTER TABLE outbox ADD published_at timestamptz;"
	)
	for setup, want := range map[string]bool{table + row: true, table: false, table + mark + row: false} {
		for kind, advice := range map[string]string{"wal": "set slot.snapshot to skip", "poll": "delete the rows that it has sent"} {
			if output := initOutput(t, setup, kind); strings.Contains(output, advice) != want {
				t.Errorf("%s, after %s:\n%s", kind, setup, output)
			}
		}
	}
}

func TestFirstCommandsWaitForADatabaseThatWakes(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const waking = 11 * time.Second // longer than the bridge waits

	running := map[string]*testkit.Process{}
	for _, command := range []string{"migrate up", "migrate status", "init -o -"} {
		proxy, url := testkit.ProxyURL(t, testkit.SharedPostgres(t).PlainDatabase(t))
		wake := sync.OnceFunc(func() { <-time.After(waking) })
		proxy.BeforeSending(func([]byte) { wake() })
		running[command] = testkit.Binary(t).Start(t, testkit.Call{Args: append(strings.Fields(command), "--url", url)})
	}

	for command, process := range running {
		if code := process.Wait(t, time.Minute); code != 0 {
			t.Errorf("%s ended with %d: %s", command, code, process.Log())
		}
	}
}
