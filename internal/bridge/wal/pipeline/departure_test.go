package pipeline

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/router"
)

// newMovePipeline returns a testPipeline with a feature outbox whose rows contain the current and the previous routing key.
func newMovePipeline(t *testing.T) *testPipeline {
	t.Helper()
	l := newTestPipeline(t)
	table := &event.Table{Name: "public.moves", Kind: event.KindFeature, Collection: "f"}
	route, err := router.New(router.Config{Source: "app", Table: table, Subject: "outbox.{routing_key}"})
	if err != nil {
		t.Fatal(err)
	}
	l.outboxes[table.Name] = &source.Outbox{Table: table, Route: route, Stream: l.outboxes["public.outbox"].Stream}
	return l
}

func (l *testPipeline) move(id, before, now string) *inflight.Row {
	l.t.Helper()
	rel := &decoder.Relation{OID: 2, Namespace: "public", Name: "moves"}
	for _, column := range []string{"id", "feature_id", "feature_version", "event_type", "routing_key", "schema_version", "created_at", "previous_routing_key"} {
		rel.Columns = append(rel.Columns, decoder.Column{Name: column, TypeOID: oidText})
	}
	rel.Columns[6].TypeOID = oidTimestamptz
	values := tuple(id, "42", "1", "moved", now, "1", someTime, before)
	if before == "" {
		values[7].Kind = decoder.ValueNull
	}
	l.begin()
	l.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: rel, New: values})
	l.commit()
	items, err := l.transform()
	if err != nil {
		l.t.Fatal(err)
	}
	return items[0].Row
}

func TestMovedFeatureCountsTheMemoryOfBothMessages(t *testing.T) {
	l := newMovePipeline(t)
	r := l.move("1", "south", "north")
	if r.Unpublishable != nil || r.Pub.First == nil || r.Pub.First.Subject != "outbox.south" || r.Pub.Msg.Subject != "outbox.north" {
		t.Fatalf("%+v, %v", r.Pub, r.Unpublishable)
	}
	if r.Pub.Size < int64(len(r.Pub.Msg.Body)+len(r.Pub.First.Body)) || l.budget.Used() != r.Pub.Size {
		t.Errorf("the row counts %d bytes, the budget %d", r.Pub.Size, l.budget.Used())
	}
	l.pool.Put(r)
	if again := l.move("2", "", "north"); again != r || again.Pub.First != nil {
		t.Errorf("a reused row still has the first message of the previous one: %+v", again.Pub.First)
	}
	if fresh := l.move("3", "", "north"); fresh.Pub.First != nil {
		t.Error("a row without a previous routing key has a message for it")
	}
}

func TestRowIsUnpublishableIfEitherMessageIsTooLarge(t *testing.T) {
	l := newMovePipeline(t)
	long := strings.Repeat("x", router.DefaultMaxSubject)
	for name, r := range map[string]*inflight.Row{"previous key": l.move("1", long, "north"), "current key": l.move("2", "south", long)} {
		if r.Unpublishable == nil || !strings.Contains(r.Unpublishable.Error(), "bytes: at most 3840 are allowed") {
			t.Errorf("%s: %v", name, r.Unpublishable)
		}
	}
	l.outboxes["public.moves"].Stream.MaxMsgSize = 600
	if r := l.move("3", strings.Repeat("y", 200), "z"); r.Unpublishable != nil {
		t.Errorf("a row whose messages fit: %v", r.Unpublishable)
	}
	size := 0
	for _, h := range l.move("4", "south", "north").Pub.Msg.Headers {
		size += len(h.Name) + len(h.Value) + len(": \r\n")
	}
	r := l.move("4", "south", "north")
	l.outboxes["public.moves"].Stream.MaxMsgSize = size + len("NATS/1.0\r\n\r\n") + len(r.Pub.Msg.Body) // the first message has a longer id
	if r := l.move("4", "south", "north"); r.Unpublishable == nil || !strings.Contains(r.Unpublishable.Error(), "max_msg_size") {
		t.Errorf("the message to the previous key is too large, but the row has: %v", r.Unpublishable)
	}
	if r := l.move("4", "", "north"); r.Unpublishable != nil {
		t.Errorf("without a previous key: %v", r.Unpublishable)
	}
}
