package pipeline

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
)

// testPipeline is a receiver followed by a transformer. Their stream has the subjects "outbox.>" and accepts at most 4 KiB per message.
type testPipeline struct {
	*testReceiver
	transformer *transformer
	out         *inflight.Queue
}

func newTestPipeline(t *testing.T) *testPipeline {
	t.Helper()
	f := newTestReceiver(t)
	o := f.outboxes["public.outbox"]
	var err error
	if o.Route, err = router.New(router.Config{Source: "app", Table: o.Table, Subject: "outbox.{aggregate_type}.{aggregate_id}"}); err != nil {
		t.Fatal(err)
	}
	o.Stream = &publish.Stream{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: 4096}
	out := inflight.NewQueue()
	return &testPipeline{f, newTestTransformer(f, out), out}
}

func newTestTransformer(f *testReceiver, out *inflight.Queue) *transformer {
	r := &instance.Resources{Source: &source.Source{Config: &config.Config{Source: config.Source{Name: "app"}}}, Config: &config.Config{Source: config.Source{Name: "app"}}, Metrics: f.metrics}
	p := r.NewPreparer(f.budget, nil, 1<<20)
	p.Builder.Observe = nil // these resources have no health report
	p.Builder.ReadLimits = func(_ context.Context, known inflight.Limits) inflight.Limits {
		return inflight.Limits{Stream: known.Stream, MaxPayload: 1 << 20}
	}
	return newTransformer(p, f.receiver.out, out, f.budget)
}

// transform sends the rows that the receiver passed on through the transformer.
func (l *testPipeline) transform() ([]inflight.Item, error) {
	l.t.Helper()
	items := l.items()
	if _, err := l.transformer.Prepare(l.t.Context(), items); err != nil {
		return nil, err
	}
	l.budget.AddInLoop(items)
	return items, nil
}

func (l *testPipeline) row(id, aggregate, payload string) {
	l.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: outboxRelation(1, "outbox"), New: tuple(id, "order", aggregate, "placed", payload, someTime)})
}

func TestRowAllocatesOnlyTheTextOfItsMessage(t *testing.T) {
	l := newTestPipeline(t)
	l.begin()
	b := l.bind(outboxRelation(1, "outbox"))
	rec := inflight.Record{
		Outbox: b.outbox, Binding: b.binding, Values: tuple("1", "order", "o", "placed", "{}", someTime),
		Origin: inflight.Origin{Position: l.at, CommittedAt: time.Unix(1, 0), XID: 7},
	}
	const rows = 256
	items := make([]inflight.Item, rows)
	allocations := testing.AllocsPerRun(20, func() {
		for i := range items {
			items[i].Row = l.pool.Row(rec)
		}
		if _, err := l.transformer.Prepare(t.Context(), items); err != nil || items[0].Row.Pub.Msg.Subject == "" {
			t.Fatal("no message:", err)
		}
		for _, it := range items {
			l.pool.Put(it.Row)
		}
	})
	if allocations >= 2*rows {
		t.Errorf("%v allocations for %d rows", allocations, rows)
	}
}

func TestFinishedRowsReturnTheirMemoryToTheBudget(t *testing.T) {
	l := newTestPipeline(t)
	s := &Session{Resources: &instance.Resources{}, budget: l.budget}
	for round := range 50 {
		l.begin()
		for i := range 20 {
			l.row("r", "o", strings.Repeat("x", (i*round*7)%3000))
		}
		l.commit()
		items, err := l.transform()
		if err != nil {
			t.Fatal(err)
		}
		held := int64(0)
		var rows []*inflight.Row
		for _, it := range items {
			if it.Row == nil {
				continue
			}
			held += it.Row.Memory()
			it.Row.Number = s.tracker.addRow(it.Row.Event.CommittedAt)
			rows = append(rows, it.Row)
		}
		if used := l.budget.Used(); used < held {
			t.Fatalf("%d bytes are counted, but the rows use %d", used, held)
		}
		for _, r := range rows {
			s.FinishRow(r)
		}
		if used, ahead := l.budget.Used(), l.budget.InLoop(); used != 0 || ahead != 0 {
			t.Fatalf("round %d: %d bytes and %d rows are still counted", round, used, ahead)
		}
	}
}

func TestRaisedMaxPayloadAppliesDuringASession(t *testing.T) {
	l := newTestPipeline(t)
	l.transformer.Builder.MaxPayload = 1000
	l.begin()
	l.row("a", "o", `"`+strings.Repeat("x", 2000)+`"`)
	l.commit()
	if items, err := l.transform(); err != nil || items[0].Row.Unpublishable != nil {
		t.Fatalf("got %+v, %v", items, err)
	}
}

func TestRowAboveTheStreamLimitIsUnpublishable(t *testing.T) {
	l := newTestPipeline(t)
	l.begin()
	l.row("a", "o", "1")
	l.row("b", "o", `"`+strings.Repeat("x", 5000)+`"`)
	l.row("c", "o", "3")
	l.commit()
	items, err := l.transform()
	var limit *publish.LimitError
	if err != nil || len(items) != 4 || items[0].Row.Unpublishable != nil || !errors.As(items[1].Row.Unpublishable, &limit) || items[2].Row.Unpublishable != nil {
		t.Fatalf("got %+v, %v", items, err)
	}
}

func TestSubjectNotCoveredByTheStreamEndsTheSession(t *testing.T) {
	l := newTestPipeline(t)
	l.outboxes["public.outbox"].Stream.Subjects = []string{"elsewhere.>"}
	l.begin()
	l.row("a", "o", "1")
	var narrowed *publish.NotCoveredError
	if _, err := l.transform(); !errors.As(err, &narrowed) {
		t.Fatalf("got %v", err)
	}
}

func TestMessageIsUnchangedWhenRowsAreReused(t *testing.T) {
	l := newTestPipeline(t)
	l.begin()
	l.row("a", "o", `"first"`)
	items, err := l.transform()
	if err != nil {
		t.Fatal(err)
	}
	first := items[0].Row
	body, id := string(first.Pub.Msg.Body), first.Pub.Msg.ID
	aggregate := string(first.Pub.Aggregate)
	l.row("b", "other", `"second"`) // while the first is in flight
	if _, err := l.transform(); err != nil {
		t.Fatal(err)
	}
	if string(first.Pub.Msg.Body) != body || first.Pub.Msg.ID != id || string(first.Pub.Aggregate) != aggregate {
		t.Fatalf("the message of the first row changed to %q, %q", first.Pub.Msg.ID, first.Pub.Msg.Body)
	}
	l.pool.Put(first)
	l.row("c", "third", `"third"`)
	if _, err := l.transform(); err != nil {
		t.Fatal(err)
	}
	if id != "app/public.outbox/a@1796079219000000" {
		t.Fatalf("the id of a finished row changed to %q", id)
	}
}

func TestTransformerKeepsTheOrderOfRows(t *testing.T) {
	l := newTestPipeline(t)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.transformer.run(ctx) }()
	const n = 5000
	go func() {
		for i := range n {
			l.begin()
			l.row("r", "o", "1")
			l.commit()
			if i%7 == 0 {
				l.Flush()
			}
		}
		l.Flush()
	}()
	var spare []inflight.Item
	next := decoder.LSN(0x1100)
	for rows := 0; rows < n; {
		<-l.out.Ready
		spare = l.out.Take(spare)
		for _, it := range spare {
			if it.Row == nil {
				continue
			}
			if it.Row.Pub.Position.Commit != next {
				t.Fatalf("row %d is of %s, want %s", rows, it.Row.Pub.Position.Commit, next)
			}
			next += 0x100
			rows++
		}
	}
	stop()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

// storeInStream stores a message of aggregate "o" with an outbox position, and reads the stream's tail for the transformer.
func (l *testPipeline) storeInStream(id string, p event.Position) {
	l.t.Helper()
	server := testkit.NATS(l.t)
	conn, err := publish.Connect(l.t.Context(), publish.Config{Name: "test", URL: server.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(conn.Close)
	stream, err := conn.EnsureStream(l.t.Context(), publish.StreamConfig{Name: "OUTBOX", Create: true}, []string{"outbox.>"}, false)
	if err != nil {
		l.t.Fatal(err)
	}
	m := nats.NewMsg("outbox.order.o")
	for name, value := range map[string]string{
		event.HeaderMsgID: "app/public.outbox/" + id, event.HeaderAggregateType: "order", event.HeaderAggregateID: "o",
		event.HeaderPosition: "app/" + p.String(),
	} {
		m.Header.Set(name, value)
	}
	if _, err := server.JetStream(l.t).PublishMsg(l.t.Context(), m); err != nil {
		l.t.Fatal(err)
	}
	stream.MaxMsgSize = 4096
	l.outboxes["public.outbox"].Stream = stream
	tail, err := stream.ReadTail(l.t.Context(), 0, "app")
	if err != nil {
		l.t.Fatal(err)
	}
	l.transformer.SetTail(stream, tail)
}

// A later outbox position in the stream does not prove that a row was stored: another client may have written it, or the commit that
// parked the row was lost in a failover.
func TestOvertakenRowIsStillPublished(t *testing.T) {
	l := newTestPipeline(t)
	l.storeInStream("later", event.Position{Timeline: 99, Commit: 1})
	l.begin()
	l.row("good", "o", "1")
	l.row("poison", "o", `"`+strings.Repeat("x", 5000)+`"`)
	l.commit()
	items, err := l.transform()
	if err != nil {
		t.Fatal(err)
	}
	if r := items[0].Row; r.Pub.Done || r.Event.Late != event.LateRepair {
		t.Errorf("the good row: done %v, late %q", r.Pub.Done, r.Event.Late)
	}
	if r := items[1].Row; r.Pub.Done || r.Unpublishable == nil {
		t.Errorf("the poison row: done %v, poison %v", r.Pub.Done, r.Unpublishable)
	}
}

// A stream with limits may have removed a parked row that it stored before a later event. It never had one that was overtaken.
func TestOvertakenParkedRowIsNotTakenForRemoved(t *testing.T) {
	l := newTestPipeline(t)
	l.storeInStream("later", event.Position{Timeline: 99, Commit: 1})
	stream := l.outboxes["public.outbox"].Stream
	stream.MaxMsgsPerSubject = 1
	tail, err := stream.ReadTail(t.Context(), 0, "app")
	if err != nil {
		t.Fatal(err)
	}
	l.transformer.SetTail(stream, tail)
	for late, want := range map[string]bool{event.LateParked: true, event.LateRepair: false} {
		l.begin()
		l.row(late, "o", "1")
		l.commit()
		items := l.items()
		r := items[0].Row
		r.Parked, r.Pub.OutOfOrder, r.Event.Late = true, true, late
		if _, err := l.transformer.Prepare(t.Context(), items); err != nil || r.Pub.Done != want {
			t.Errorf("%s: done %v, %v", late, r.Pub.Done, err)
		}
	}
}

// If the stored row were parked, a retry would publish it a second time.
func TestStoredRowThatCannotBeMappedIsNotParked(t *testing.T) {
	l := newTestPipeline(t)
	l.begin()
	l.storeInStream("there", l.receiver.at)
	for _, id := range []string{"there", "new"} {
		row := tuple(id, "order", "o", "placed", "1", "infinity")
		row[3].Kind = decoder.ValueNull
		l.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: outboxRelation(1, "outbox"), New: row})
	}
	l.commit()
	items, err := l.transform()
	if err != nil {
		t.Fatal(err)
	}
	if r := items[0].Row; !r.Pub.Done || r.Unpublishable != nil {
		t.Errorf("the stored row: done %v, poison %v", r.Pub.Done, r.Unpublishable)
	}
	if r := items[1].Row; r.Pub.Done || r.Unpublishable == nil {
		t.Errorf("the new row: done %v, poison %v", r.Pub.Done, r.Unpublishable)
	}
}
