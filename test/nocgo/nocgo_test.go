//go:build nocgo

// Package nocgo_test tests what differs in a program that is built without cgo. `make test-nocgo` builds that program.
package nocgo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestWhatNeedsH3IsRefused(t *testing.T) {
	t.Parallel()
	const servers = "postgres: {url: 'postgres://127.0.0.1:1/app'}\n"
	check := []string{"config", "check"}
	for name, call := range map[string]testkit.Call{
		"outbox": {Args: check, Config: servers + "outboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.features}}]"},
		"table":  {Args: check, Config: servers + "tables: [{table: public.piers, columns: [], geometry: geom}]"},
		"demo":   {Args: []string{"demo"}},
	} {
		if code, output := testkit.PlainBinary(t).Run(t, time.Minute, call); code != 2 || !strings.Contains(output, "without cgo") {
			t.Errorf("%s: exit code %d:\n%s", name, code, output)
		}
	}
}

// Only the catalog shows that a table has a geometry.
func TestATableIsPublishedOnlyWithoutItsGeometry(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{
		Setup: `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, geom geometry(Point, 4326));
			INSERT INTO piers VALUES (1, 'SRID=4326;POINT(7 51)')`,
		Config: env.Config + "slot: {snapshot: publish}\ntables: [{table: public.piers, columns: []}]",
	})
	for _, command := range []string{"doctor", "run"} {
		code, output := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{command}, Config: s.Config})
		if code == 0 || !strings.Contains(output, "without cgo") || !strings.Contains(output, "geometry: none") {
			t.Errorf("%s exits with %d:\n%s", command, code, output)
		}
	}
	s.Config = strings.Replace(s.Config, "columns: []", "columns: [], geometry: none", 1)
	s.Start(t)
	testkit.Eventually(t, time.Minute, func() bool { stored, _ := s.Stored(); return stored == 3 }, "the stream lacks the row or the two markers")
}

const application = `package main

import (
	"context"
	"log"
	"os"

	"github.com/tidegate-cdc/tidegate/bridge"
)

func main() {
	b, err := bridge.New(os.Args[1], nil)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(b.Run(context.Background()))
}
`

// The module gets the last commit of this checkout through git, as it would from a server.
func TestAnotherModuleEmbedsTheBridge(t *testing.T) {
	testkit.Long(t)
	const module = "github.com/tidegate-cdc/tidegate"
	dir := t.TempDir()
	run := func(environ []string, program string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), environ...), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v", cmd.Args, err)
		}
		return strings.TrimSpace(string(out))
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(application), 0o600); err != nil {
		t.Fatal(err)
	}
	environ := []string{
		"CGO_ENABLED=0", "GOFLAGS=-mod=mod", "GOWORK=off", "GOPRIVATE=" + module, "GONOPROXY=" + module, "GOPROXY=" + run(nil, "go", "env", "GOPROXY"),
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + root + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module, "GIT_ALLOW_PROTOCOL=file",
	}
	run(environ, "go", "mod", "init", "shop")
	run(environ, "go", "get", module+"@"+run(nil, "git", "-C", root, "rev-parse", "HEAD"))
	run(environ, "go", "build", "-ldflags=-s -w", "-o", "shop")
	program := filepath.Join(dir, "shop")
	info, err := os.Stat(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the program has %.1f MiB:\n%s", float64(info.Size())/(1<<20), run(nil, "go", "version", "-m", program))

	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			s := env.New(t, env.Options{Mode: mode})
			testkit.Command(t, nil, program, s.Config).WaitLog(t, time.Minute, map[bool]string{false: "streaming", true: "polling"}[mode.Polls()])
			testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 7, 'Paid', '{}' FROM generate_series(1, 100) n")
			s.AwaitAll(t, time.Minute)
			if report := s.Compare(t); !report.Clean() {
				t.Error(report)
			}
		})
	}
}
