package poller

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The outboxes a, b and c have the streams A, B and C.
const acceptingConfig = `{source: {name: app, kind: poll}, postgres: {url: "postgres://127.0.0.1/unused"}, nats: {url: %q},
  streams: [{name: A}, {name: B}, {name: C}],
  outboxes: [{table: public.a, stream: A, subject: "a.{event_type}"}, {table: public.b, stream: B, subject: "b.{event_type}"},
    {table: public.c, stream: C, subject: "c.{event_type}"}]}`

// accepting is a source that has only its state in NATS.
type accepting struct {
	stepped
	src *source.Source
}

func newAccepting(t *testing.T) *accepting {
	t.Helper()
	s, url, log := &accepting{stepped: stepped{T: t}}, testkit.NATS(t).URL(), slog.New(slog.DiscardHandler)
	cfg, _, err := config.Load(config.Options{Text: fmt.Sprintf(acceptingConfig, url), Environ: []string{}})
	s.must(err)
	s.src, err = source.New(cfg, log)
	s.must(err)
	s.conn, err = publish.Connect(t.Context(), publish.Config{URL: url}, log, publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	return s
}

func (s *accepting) find() *LostRecords {
	s.Helper()
	found, err := FindLostRecords(s.Context(), s.src, s.conn)
	s.must(err)
	return found
}

// createStream creates a stream that ends at sequence 3.
func (s *accepting) createStream(name, prefix string) {
	s.Helper()
	_, err := s.conn.JetStream().CreateStream(s.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{prefix + ".>"}})
	s.must(err)
	for range 3 {
		_, err := s.conn.JetStream().Publish(s.Context(), prefix+".e", nil)
		s.must(err)
	}
}

func (s *accepting) key(table string, part int) kvrecord.Record[batchRecord] {
	return batchKey(parking.PollKey("app", table, part), s.src.Outbox(table))
}

// recordBatch records a batch that began when its stream ended at after.
func (s *accepting) recordBatch(table string, part int, after uint64) {
	s.Helper()
	s.must(s.key(table, part).Change(s.Context(), slotlock.None, s.conn, func(batchRecord) batchRecord {
		return batchRecord{Stream: s.src.Outbox(table).StreamName, span: span{After: after}}
	}))
}

func (s *accepting) recordStream(name string, r streamRecord) {
	s.Helper()
	_, err := streamKey("app", name).Write(s.Context(), slotlock.None, s.conn, r, kvrecord.Version{})
	s.must(err)
}

func (s *accepting) putEntry(table, name string, state parking.State) {
	s.Helper()
	var m event.Message
	r := parking.Row{Source: "app", Table: table, Name: name, State: state}
	r.Fill(&m, s.conn.PutSubject, s.conn.MaxEntry())
	_, err := s.conn.Put(s.Context(), parking.BucketKey("app", name), m.Body, 0, m.Headers...)
	s.must(err)
}

func TestAnAcceptedLossChangesOnlyTheRecordsOfItsStream(t *testing.T) {
	t.Parallel()
	s := newAccepting(t)
	if lost := s.find().Streams; len(lost) > 0 {
		t.Fatalf("a source that has never run has lost %v", lost)
	}

	_, err := s.conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
	s.createStream("A", "a")
	s.createStream("B", "former") // the next start adds the subjects
	s.recordStream("B", streamRecord{Mark: publish.Mark{Seq: 3}})
	s.recordStream("C", streamRecord{LostUpTo: 1}) // its loss is accepted, and the next start creates it
	if lost := s.find().Streams; len(lost) > 0 {
		t.Fatalf("streams that need no acceptance have lost %v", lost)
	}

	s.must(s.conn.JetStream().DeleteStream(t.Context(), "B"))
	s.createStream("B", "b")
	s.must(streamKey("app", "B").Change(t.Context(), slotlock.None, s.conn, func(streamRecord) streamRecord { return streamRecord{LostUpTo: 1} }))
	for part, after := range []uint64{2, 5, 9, 7} {
		s.recordBatch("public.a", part, after)
	}
	s.recordBatch("public.b", 0, 3)
	s.putEntry("public.a", "parked", parking.Parked)
	s.putEntry("public.a", "discarded", parking.Discarded)
	s.putEntry("public.b", "intact", parking.Parked)
	s.putEntry("public.removed", "unconfigured", parking.Parked)

	found := s.find()
	if lost := found.Streams; len(lost) != 1 || lost[0].Stream != "A" || lost[0].From != 4 || lost[0].To != 9 {
		t.Fatalf("the losses are %v, want the messages 4 to 9 of A", lost)
	}
	s.recordBatch("public.a", 3, 1)
	s.must(found.Remove(t.Context(), s.conn))

	for _, c := range []struct {
		table string
		part  int
		want  uint64
	}{{"public.a", 0, 0}, {"public.a", 1, 0}, {"public.a", 2, 0}, {"public.a", 3, 1}, {"public.b", 0, 3}} {
		if r, _, err := s.key(c.table, c.part).Read(t.Context(), s.conn); err != nil || r.After != c.want {
			t.Errorf("%+v: the record has sequence %d, error %v", c, r.After, err)
		}
	}

	if len(found.parked) != 1 || found.parked[0].Name != "parked" {
		t.Errorf("the entries that may be released are %v", found.parked)
	}
}

// Row 1 was published and marked after the bucket's backup. Row 2 was deleted, and row 3 is still unpublished.
func TestAnAcceptedLossReleasesOnlyMarkedRows(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 3)
	s.exec("UPDATE outbox SET published_at = now() WHERE id = '1'; DELETE FROM outbox WHERE id = '2'")
	rows, err := parking.List(t.Context(), s.conn, "app")
	s.must(err)
	s.must((&LostRecords{parked: rows}).ReleaseMarked(t.Context(), c.res.Source, s.conn))

	s.must(c.parked.load(t.Context()))
	if len(c.parked.rows) != 2 || s.entryWithID(c, "1") != nil {
		t.Errorf("the entries are %v, want those of rows 2 and 3", c.parked.rows)
	}
}
