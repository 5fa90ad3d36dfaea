package upgrade_test

import (
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// fixture is the state that a release has left: parked, waiting and discarded rows, and requests to retry and to discard. With a slot there
// is a checkpoint. With polling there are notes, and a row that is stored but not marked. record_test.go writes it.
type fixture struct {
	Rows    json.RawMessage // of serial_outbox
	Parked  map[string]any  // see shown
	Streams []savedStream
}

type savedStream struct {
	Config   jetstream.StreamConfig
	Created  time.Time `json:",omitzero"`
	Messages []*jetstream.RawStreamMsg
}

const fixtureConfig = "outboxes: [{table: public.serial_outbox, order_by: id}]\n"

func fixturePath(kind string) string { return "testdata/format2-" + kind + ".json" }

func TestStateOfFormat2OpensWhole(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(fixturePath(kind))
			must(t, err)
			checkFixture(t, kind, text)
		})
	}
}

// checkFixture restores a fixture. Today's program must show what the release has shown, and publish the rest once and in order.
func checkFixture(t *testing.T, kind string, text []byte) {
	var f fixture
	must(t, json.Unmarshal(text, &f))
	today, s := testkit.Binary(t), newSystem(t, kind, fixtureConfig)
	s.tables = []audit.Table{serialOutbox}
	s.exec(serialTable)
	s.exec("INSERT INTO serial_outbox SELECT * FROM json_populate_recordset(NULL::serial_outbox, $1::text::json)", string(f.Rows))
	for _, saved := range f.Streams {
		s.restore(saved)
	}

	checkContains(t, "parked show", s.shown(today), f.Parked)
	if kind == "wal" {
		s.checkCheckpoint()
		// A slot cannot be part of a fixture. The bridge continues with a new one, as after a major upgrade of PostgreSQL.
		s.exec("CREATE PUBLICATION tidegate FOR TABLE serial_outbox WITH (publish = 'insert', publish_via_partition_root)")
		s.exec("SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
		s.command(today, "accept", "--yes")
	}
	s.awaitDuplicateWindow()
	s.start(today, "run").WaitReady(t, timeout)
	s.command(today, "parked", "retry", "--aggregate", "order/"+retried, "--timeout=1m")
	s.awaitAll("stream", s.messages)
	s.checkLateBodies(serialOutbox.Name)
	s.command(today, "verify", "--all")
}

// restore creates a stream with its messages at their stream sequences.
func (s *system) restore(saved savedStream) {
	s.Helper()
	st, next := s.nats.Stream(s, saved.Config), uint64(1)
	for _, m := range saved.Messages {
		// Only buckets have gaps. They keep one value of a key, so the message replaces these.
		for ; next < m.Sequence; next++ {
			_, err := s.js.Publish(s.Context(), m.Subject, nil)
			must(s, err)
		}
		// Of the headers for the server, conditions such as Nats-Expected-Last-Subject-Sequence are no longer true.
		maps.DeleteFunc(m.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Nats-") && name != nats.MsgIdHdr })
		_, err := s.js.PublishMsg(s.Context(), &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data})
		must(s, err)
		next++
	}
	info, err := st.Info(s.Context())
	must(s, err)
	if info.State.Msgs != uint64(len(saved.Messages)) || info.State.LastSeq != next-1 {
		s.Fatalf("stream %s is restored as %+v, want %d messages up to %d", saved.Config.Name, info.State, len(saved.Messages), next-1)
	}
}

// shown returns the output of a program's parked show --json for every row.
func (s *system) shown(p *testkit.Program) map[string]any {
	s.Helper()
	all := map[string]any{}
	for _, r := range s.listed(p, "parked,waiting,discarded") {
		var row any
		s.decode(s.command(p, "parked", "show", "--json", r.ref()), &row)
		all[r.ref()] = row
	}
	return all
}

// checkCheckpoint compares the stored checkpoint with what today's code reads from it.
func (s *system) checkCheckpoint() {
	s.Helper()
	entry, err := s.stream("KV_tidegate").GetLastMsgForSubject(s.Context(), "$KV.tidegate."+source)
	must(s, err)
	var stored, read map[string]any
	must(s, json.Unmarshal(entry.Data, &stored))
	delete(stored, "version")
	delete(stored, "writer")

	conn, err := publish.Connect(s.Context(), publish.Config{URL: s.nats.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(s, err)
	defer conn.Close()
	cp, err := conn.ReadCheckpoint(s.Context(), source)
	if err != nil || cp == nil {
		s.Fatalf("the checkpoint is not read: %v", err)
	}
	catalog, err := history.CatalogOf(cp)
	must(s, err)
	text, err := json.Marshal(map[string]any{
		"source": cp.Source, "identity": cp.Identity, "w": cp.Position.String(), "committed_at": cp.CommittedAt,
		"confirmable": cp.Confirmable.String(), "streams": cp.Streams, "subjects": cp.Subjects, "initial_from": cp.InitialFrom,
		"fingerprints": cp.Fingerprints, "parked": cp.Parked, "catalog": catalog, "written_at": cp.WrittenAt,
		"committed_by": cp.CommittedBy, "horizon": cp.Horizon, "server": cp.Server, "passed": cp.Passed,
	})
	must(s, err)
	must(s, json.Unmarshal(text, &read))
	checkContains(s, "checkpoint", read, stored)
}

// checkContains compares decoded JSON. Objects may have gained fields.
func checkContains(t testing.TB, path string, got, want any) {
	t.Helper()
	if fields, isObject := want.(map[string]any); isObject {
		object, _ := got.(map[string]any)
		for name, value := range fields {
			checkContains(t, path+" "+name, object[name], value)
		}
	} else if !reflect.DeepEqual(got, want) {
		t.Errorf("%s is %v, want %v", path, got, want)
	}
}
