// Package keys_test checks that the keys of the configuration which decide about rows or messages have their effect. Each key gets a
// value that is not its default, so a test fails if some path ignores the key. Bridges run in the test's process.
package keys_test

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = 20 * time.Second

// scene is a database in the shared PostgreSQL, and a nats-server of its own.
type scene struct {
	*testing.T
	url  string
	nats *testkit.NATSServer
	js   jetstream.JetStream
	// slot is the name of the database, because slots belong to the whole cluster.
	slot string
}

func newScene(t *testing.T, url, setup string) *scene {
	t.Helper()
	s := &scene{T: t, url: url, nats: testkit.NATS(t), slot: testkit.Value[string](t, url, "SELECT current_database()::text")}
	s.js = s.nats.JetStream(t)
	s.exec(setup)
	return s
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) exec(sql string) {
	s.Helper()
	testkit.Exec(s, s.url, sql)
}

// config adds the addresses to a template, which may use .Slot and the values.
func (s *scene) config(text string, values map[string]any) *config.Config {
	s.Helper()
	all := map[string]any{"Slot": s.slot}
	maps.Copy(all, values)
	addresses := fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q}\nhttp: {listen: \"127.0.0.1:0\"}\n", s.url, s.nats.URL())
	return inprocess.Load(s.T, addresses+text, all)
}

// connect returns an operator's connection to NATS.
func (s *scene) connect() *publish.Conn {
	s.Helper()
	conn, err := publish.Connect(s.Context(), publish.Config{URL: s.nats.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	s.must(err)
	s.Cleanup(conn.Close)
	return conn
}

// stream starts a bridge, and waits until its first start is complete and it reads its slot.
func (s *scene) stream(cfg *config.Config) *inprocess.Bridge {
	s.Helper()
	bridge, conn := inprocess.Start(s.T, cfg), s.connect()
	bridge.Eventually(s.T, timeout, func() bool {
		cp, err := conn.ReadCheckpoint(s.Context(), "shop")
		isComplete := err == nil && cp != nil && cp.Phase == ""
		return isComplete && inprocess.Slots(s.T, s.url, "active AND confirmed_flush_lsn IS NOT NULL") == 1
	}, "it reads its slot")
	return bridge
}

// stop ends a bridge, and waits until its slot is free.
func (s *scene) stop(bridge *inprocess.Bridge) {
	s.Helper()
	s.must(bridge.End(s.T))
	testkit.Eventually(s, timeout, func() bool { return inprocess.Slots(s.T, s.url, "active") == 0 }, "the slot is free")
}

// messages returns the messages of a stream as text: subject, headers and body, each on lines of their own.
func (s *scene) messages(name string) (all []string) {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), name)
	if err != nil {
		return nil
	}
	for seq := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(s.Context(), seq+1)
		s.must(err)
		lines := []string{m.Subject}
		for _, header := range slices.Sorted(maps.Keys(m.Header)) {
			lines = append(lines, header+": "+m.Header.Get(header))
		}
		all = append(all, strings.Join(append(lines, string(m.Data)), "\n"))
	}
	return all
}

// text returns all messages of a stream.
func (s *scene) text(stream string) string {
	s.Helper()
	return strings.Join(s.messages(stream), "\n\n")
}

// await waits until a message of a stream contains a text.
func (s *scene) await(bridge *inprocess.Bridge, stream, text string) {
	s.Helper()
	bridge.Eventually(s.T, timeout, func() bool { return strings.Contains(s.text(stream), text) }, stream+" has "+text)
}

// wantSubjects checks the subjects of a stream's messages, in their order.
func (s *scene) wantSubjects(stream, want string) {
	s.Helper()
	var subjects []string
	for _, message := range s.messages(stream) {
		subject, _, _ := strings.Cut(message, "\n")
		subjects = append(subjects, subject)
	}
	if got := strings.Join(subjects, " "); got != want {
		s.Errorf("stream %s has %q, want %q", stream, got, want)
	}
}

// wantValues checks the result of a query for one column of text.
func (s *scene) wantValues(query, want string) {
	s.Helper()
	if got := strings.Join(testkit.Column[string](s, s.url, query), " "); got != want {
		s.Errorf("%s returns %q, want %q", query, got, want)
	}
}
