// Package planted puts right and wrong outcomes into a real stream, without a bridge. Tests use it to see an oracle fail.
package planted

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// System has an outbox with the rows 1, 2 and 3 of one aggregate, and a nats-server. A row's number is its id and its payload.
type System struct{ *env.System }

// New creates the outbox in a database of the shared server.
func New(t testing.TB) System {
	t.Helper()
	server, url := testkit.NATS(t), testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox AS SELECT n::text AS id, n AS seq, 'order' AS aggregate_type, 'a' AS aggregate_id,
		'made' AS event_type, to_jsonb(n) AS payload FROM generate_series(1, 3) AS n`)
	return System{&env.System{URL: url, NATS: server, JS: server.JetStream(t), Table: audit.Outbox(env.Source)}}
}

// Row returns the message of a row.
func Row(number int) *nats.Msg {
	m := nats.NewMsg("outbox.order.a")
	m.Data = fmt.Append(nil, number)
	m.Header.Set(event.HeaderMsgID, fmt.Sprint(env.Source, "/public.outbox/", number))
	m.Header.Set(event.HeaderID, fmt.Sprint(number))
	m.Header.Set(event.HeaderAggregateType, "order")
	m.Header.Set(event.HeaderAggregateID, "a")
	return m
}

// With sets a header of a message.
func With(m *nats.Msg, header, value string) *nats.Msg {
	m.Header.Set(header, value)
	return m
}

// Store replaces a stream by one with these messages, even if they repeat an id.
func (s System) Store(t testing.TB, name string, messages ...*nats.Msg) jetstream.Stream {
	t.Helper()
	if err := s.JS.DeleteStream(t.Context(), name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Fatal(err)
	}
	stream := s.NATS.Stream(t, jetstream.StreamConfig{
		Name: name, Subjects: []string{strings.ToLower(name) + ".>"}, Storage: jetstream.MemoryStorage, Duplicates: 100 * time.Millisecond,
	})
	for _, m := range messages {
		testkit.Eventually(t, time.Minute, func() bool {
			ack, err := s.JS.PublishMsg(t.Context(), m)
			if err != nil {
				t.Fatal(err)
			}
			return !ack.Duplicate
		}, "the duplicate window passes")
	}
	return stream
}

// CheckComparison shows an oracle the right stream, and one with each kind of fault. The oracle must fail with the audit.Report of that fault.
func (s System) CheckComparison(t *testing.T, oracle func(testing.TB)) {
	t.Helper()
	for _, c := range []struct {
		name, reason string
		messages     []*nats.Msg
		deleted      uint64 // a stream sequence
	}{
		{"right", "", []*nats.Msg{Row(1), Row(2), Row(3)}, 0},
		{"lost", "missing 1,", []*nats.Msg{Row(1), Row(2), Row(3)}, 2},
		{"invented", "extra 1,", []*nats.Msg{Row(1), Row(2), Row(3), Row(9)}, 0},
		{"repeated", "duplicates 1,", []*nats.Msg{Row(1), Row(2), Row(3), Row(2)}, 0},
		{"reordered", "out of order 1,", []*nats.Msg{Row(2), Row(1), Row(3)}, 0},
		{"misplaced", "misplaced 1,", []*nats.Msg{Row(1), With(Row(2), event.HeaderAggregateID, "b"), Row(3)}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			stream := s.Store(t, env.Stream, c.messages...)
			if c.deleted > 0 {
				if err := stream.DeleteMsg(t.Context(), c.deleted); err != nil {
					t.Fatal(err)
				}
			}
			testkit.CheckOracle(t, c.reason, oracle)
		})
	}
}
