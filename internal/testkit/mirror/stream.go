package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Message is a message about a table.
type Message struct {
	Row
	Action    string
	Unchanged []string
	BBox      []float64

	Body                           []byte `json:"-"`
	Sequence                       uint64 `json:"-"`
	Subject, ID, Key, Marker, Late string `json:"-"`
}

// Parse reads a message.
func Parse(t testing.TB, sequence uint64, subject string, h nats.Header, body []byte) *Message {
	t.Helper()
	m := &Message{
		Body: body, Sequence: sequence, Subject: subject, ID: h.Get("Nats-Msg-Id"),
		Key: h.Get("Tidegate-Aggregate-Id"), Marker: h.Get("Tidegate-Marker"), Late: h.Get("Tidegate-Late"),
	}
	if err := json.Unmarshal(body, m); err != nil {
		t.Fatalf("message %s: %v: %.200s", m.ID, err, body)
	}
	return m
}

// Stream remembers the messages of a stream that only tables are published to.
type Stream struct {
	js     jetstream.JetStream
	name   string
	last   uint64
	ids    map[string]uint64
	tables map[string][]*Message
}

// NewStream returns a reader of a stream, which need not exist yet.
func NewStream(js jetstream.JetStream, name string) *Stream {
	return &Stream{js: js, name: name, ids: map[string]uint64{}, tables: map[string][]*Message{}}
}

// Of returns the messages of schema.table so far. While NATS is unavailable, the newest are missing. The test fails if a message id is
// stored twice.
func (s *Stream) Of(t testing.TB, table string) []*Message {
	t.Helper()
	if err := s.read(t); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Logf("read stream %s: %v", s.name, err)
	}
	return s.tables[table]
}

func (s *Stream) read(t testing.TB) error {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(10*time.Second))
	defer cancel()
	stream, err := s.js.Stream(ctx, s.name)
	if err != nil || stream.CachedInfo().State.LastSeq == s.last {
		return err
	}
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: s.last + 1, InactiveThreshold: 2 * time.Second,
	})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages()
	if err != nil {
		return err
	}
	defer messages.Stop()
	for s.last < stream.CachedInfo().State.LastSeq {
		stored, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		meta, err := stored.Metadata()
		if err != nil {
			return err
		}
		m := Parse(t, meta.Sequence.Stream, stored.Subject(), stored.Headers(), stored.Data())
		if first := s.ids[m.ID]; first != 0 {
			t.Fatalf("%s is stored twice, at %d and %d", m.ID, first, m.Sequence)
		}
		table := strings.Split(m.ID, "/")[1]
		s.last, s.ids[m.ID], s.tables[table] = m.Sequence, m.Sequence, append(s.tables[table], m)
	}
	return nil
}
