package main

import (
	"path/filepath"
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
