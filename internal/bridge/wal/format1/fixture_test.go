package format1_test

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
outboxes: [{table: public.uuids}, {table: public.numbers}, {table: public.texts}]
`
	patience = time.Minute
)

// installation is the state in testdata, on new servers.
type installation struct {
	*env.System
	points     jetstream.KeyValue
	checkpoint map[string]any
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// file returns a fixture with its day moved to one that is past on every clock. Its messages are stored anew, and must not be older
// than their rows.
func file(name string) string {
	const recorded, past = "2026-12-25", "2020-12-25"
	inBytea := func(day string) string { return hex.EncodeToString([]byte(day)) }
	return strings.NewReplacer(recorded, past, inBytea(recorded), inBytea(past)).Replace(string(must(os.ReadFile("testdata/" + name))))
}

func install(t *testing.T) *installation {
	t.Helper()
	s := &installation{System: env.New(t, env.Options{Config: config, Setup: file("database.sql")})}
	testkit.Exec(t, s.URL, "GRANT USAGE ON SCHEMA tidegate TO PUBLIC; GRANT SELECT ON tidegate.parked TO PUBLIC")
	// Two rows that verify --repair has handed over.
	testkit.Exec(t, s.URL, `INSERT INTO numbers (id, seq, aggregate_id, payload) VALUES (11, 11, 'f', 'f11'), (12, 12, 'f', 'f12');
		INSERT INTO tidegate.parked (source, position, table_name, row_id, state, late)
		SELECT 'app', '!public.numbers:' || n, 'public.numbers', n::text::bytea, 'retry', 'repair' FROM generate_series(11, 12) n`)
	testkit.Exec(t, s.URL, "SELECT pg_switch_wal()") // past the positions of the fixture
	lsn := testkit.Value[string](t, s.URL, "SELECT lsn::text FROM pg_create_logical_replication_slot('tidegate', 'pgoutput')")

	s.NATS.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}})
	for line := range strings.Lines(file("stream.jsonl")) {
		var m struct{ Subject, Headers, Body string }
		must(0, json.Unmarshal([]byte(line), &m))
		must(s.JS.PublishMsg(t.Context(), &nats.Msg{Subject: m.Subject, Header: must(nats.DecodeHeadersMsg([]byte(m.Headers))), Data: []byte(m.Body)}))
	}

	// Only what identifies the database is replaced.
	must(0, json.Unmarshal([]byte(file("checkpoint.json")), &s.checkpoint))
	delete(s.checkpoint, "catalog")
	s.checkpoint["confirmable"] = lsn
	s.checkpoint["identity"] = testkit.Value[map[string]any](t, s.URL, `SELECT json_build_object('system_id', system_identifier::text,
		'database_oid', oid::bigint, 'database', datname, 'slot', 'tidegate') FROM pg_control_system(), pg_database WHERE datname = current_database()`)
	s.points = must(s.JS.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: publish.Bucket}))
	s.save(t)
	return s
}

// save writes the checkpoint, and returns its revision.
func (s *installation) save(t *testing.T) uint64 {
	return must(s.points.Put(t.Context(), env.Source, must(json.Marshal(s.checkpoint))))
}

// command runs tidegate as an administrator of NATS, and checks its exit code and a part of its output.
func (s *installation) command(t *testing.T, line string, code int, part string) {
	t.Helper()
	call := testkit.Call{Args: strings.Fields(line), Config: s.Config, Env: map[string]string{"TIDEGATE_NATS_URL": s.Admin}}
	if got, out := s.Program.Run(t, patience, call); got != code || !strings.Contains(out, part) {
		t.Fatalf("tidegate %s: exit code %d, want %d with %q:\n%s", line, got, code, part, out)
	}
}

// messages returns all messages, once there are at least n.
func (s *installation) messages(t *testing.T, n uint64) (all []*jetstream.RawStreamMsg) {
	t.Helper()
	testkit.Eventually(t, patience, func() bool { stored, _ := s.Stored(); return stored >= n }, "%d messages are stored", n)
	stream := must(s.JS.Stream(t.Context(), env.Stream))
	for seq := range stream.CachedInfo().State.LastSeq {
		all = append(all, must(stream.GetMsg(t.Context(), seq+1)))
	}
	return all
}
