package missing_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func (s *setup) openOutbox() *outboxsql.Table {
	table, err := outboxsql.Open(s.t.Context(), s.now, outboxsql.Spec{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}})
	s.must(err)
	return table
}

func TestAKeyIsDroppedOnlyForItsOwnMessage(t *testing.T) {
	t.Parallel()
	s := newSetup(t, 7, jetstream.StreamConfig{})
	table := s.openOutbox()
	var keys missing.Keys
	read := func(where, label string) {
		s.must(outboxsql.Reading(t.Context(), s.read, func(tx pgx.Tx) error { return keys.Read(t.Context(), tx, table, where, label) }))
	}
	read("id <= 3", "first")
	read("true", "second")

	undated := func(n int) *nats.Msg {
		m := message(n)
		m.Header.Set(event.HeaderMsgID, fmt.Sprint("app/public.outbox/", n))
		return m
	}
	foreign := message(6)
	foreign.Header.Set(event.HeaderMsgID, "other"+foreign.Header.Get(event.HeaderMsgID))
	s.put(message(1), undated(2), undated(3), messageWith(4, event.LeftMark), messageIn("out.5", "other", 5), foreign, message(7))
	stream, err := s.conn.OpenStream(t.Context(), "OUT", []string{"out.>"})
	s.must(err)
	sought := missing.Sought{Keys: &keys, As: missing.PublishedAs{Redated: createdAt(2)}}
	s.must(missing.DropStored(t.Context(), stream, "app", map[string]missing.Sought{"public.outbox": sought}))

	got := fmt.Sprint(keys.IDs("first"), slices.Sorted(slices.Values(keys.IDs("second"))), keys.Count("second"))
	if got != "[3] [4 5 6] 3" || len(keys.Incomplete) > 0 {
		t.Errorf("left are %s; incomplete: %v", got, keys.Incomplete)
	}

	for n := len(keys.Labels); n < missing.MostKeys; n++ {
		keys.Labels[strconv.Itoa(n)] = "first"
	}
	read("id = 1", "third")
	if !keys.Incomplete["third"] {
		t.Error("a row that does not fit is not reported")
	}
}
