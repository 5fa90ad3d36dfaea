package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestInitChoosesPollingWhereSlotsAreNotAllowed(t *testing.T) {
	server := func(level, version string) detect.Signs {
		return detect.Signs{Settings: map[string]string{"wal_level": level, "server_version_num": version}}
	}
	for _, c := range []struct {
		name, provider string
		signs          detect.Signs
		polls          bool
		note           string
	}{
		{"a slot is possible", "", server("logical", "150014"), false, ""},
		{"PostgreSQL 19 creates slots with wal_level replica", "", server("replica", "190000"), false, ""},
		{"wal_level can be changed", "", server("replica", "150014"), false, "If that is not possible, set source.kind: poll"},
		{"detected service", "", detect.Signs{Host: "dpg-x.frankfurt-postgres.render.com"}, true, "Render has not enabled logical replication"},
		{"enabled on request", "render", server("logical", "150014"), false, ""},
		{"given service", "heroku", server("logical", "150014"), true, "Heroku Postgres allows no logical replication slots"},
	} {
		f := initFlags{provider: c.provider}
		if polls, note := f.withoutSlot(c.signs); polls != c.polls || !strings.Contains(note, c.note) || c.note == "" && note != "" {
			t.Errorf("%s: %t, %q", c.name, polls, note)
		}
	}
}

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
