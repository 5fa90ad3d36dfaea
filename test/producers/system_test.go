// Package producers_test publishes tables that others have designed and write to, with the file that `tidegate init --url` writes.
package producers_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const patience = 2 * time.Minute

// system is a database, a nats-server and the file of init, which adds no column.
type system struct {
	t    *testing.T
	nats *testkit.NATSServer
	js   jetstream.JetStream
	file string
	env  map[string]string
}

// initialize runs init for a database that has its tables.
func initialize(t *testing.T, url, kind string) *system {
	s := &system{t: t, nats: testkit.NATS(t), file: filepath.Join(t.TempDir(), "tidegate.yaml")}
	s.js = s.nats.JetStream(t)
	s.env = map[string]string{"TIDEGATE_SOURCE_NAME": env.Source, "TIDEGATE_SOURCE_KIND": kind, "TIDEGATE_NATS_URL": s.nats.URL()}
	s.command("init", "--url", url, "--output", s.file)
	testkit.AddNoColumn(t, s.file)
	return s
}

func (s *system) call(args ...string) testkit.Call {
	return testkit.Call{Args: append(args, "--config", s.file), Env: s.env}
}

func (s *system) start(args ...string) *testkit.Process {
	return testkit.Binary(s.t).Start(s.t, s.call(args...))
}

// command runs a command that must succeed.
func (s *system) command(args ...string) {
	s.t.Helper()
	if code := s.start(args...).Wait(s.t, patience); code != 0 {
		s.t.Fatalf("%v: exit code %d", args, code)
	}
}

func (s *system) run() *testkit.Process {
	s.t.Helper()
	bridge := s.start("run")
	bridge.WaitReady(s.t, patience)
	return bridge
}

func (s *system) stream() jetstream.Stream {
	s.t.Helper()
	stream, err := s.js.Stream(s.t.Context(), env.Stream)
	must(s.t, err)
	return stream
}

func (s *system) stored() int { return int(s.stream().CachedInfo().State.Msgs) }

func (s *system) awaitStored(n int) {
	s.t.Helper()
	testkit.Eventually(s.t, patience, func() bool { return s.stored() >= n }, "%d messages are stored", n)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
