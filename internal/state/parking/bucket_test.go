package parking

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// testBucket is the part of the bucket that belongs to one source.
type testBucket struct {
	*testing.T
	conn   *publish.Conn
	stream *publish.Stream
	source string
}

func TestBucket(t *testing.T) {
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	for name, check := range map[string]func(*testBucket){
		"a row is read as it was written":               checkWholeRow,
		"no other row makes up for a lost one":          checkLostRows,
		"no open revision counts as settled":            checkSettled,
		"refusals reach their rows in several requests": checkRefusals,
		"one request to publish runs at a time":         checkPublishing,
	} {
		t.Run(name, func(t *testing.T) {
			b := &testBucket{T: t, conn: conn, source: strings.ReplaceAll(name, " ", "_")}
			b.stream, err = conn.EnsureParkedBucket(t.Context(), 1, false, Prefixes(b.source)...)
			b.must(err)
			check(b)
		})
	}
}

func (b *testBucket) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *testBucket) put(m *event.Message) (revision uint64) {
	out := nats.NewMsg(m.Subject)
	out.Data = m.Body
	for _, h := range m.Headers {
		out.Header.Set(h.Name, h.Value)
	}
	ack, err := b.conn.JetStream().PublishMsg(b.Context(), out)
	b.must(err)
	return ack.Sequence
}

func (b *testBucket) write(r *Row) *Row {
	r.Source = b.source
	var m event.Message
	for _, part := range r.Fill(&m, b.conn.PutSubject, 4<<10) {
		b.put(&part)
	}
	r.Revision = b.put(&m)
	return r
}

func (b *testBucket) answer(request uint64, a Answer) {
	var m event.Message
	a.Fill(&m, b.source, b.conn.PutSubject(AnswerKey(b.source, request)))
	b.put(&m)
}

func (b *testBucket) awaitRequest(after uint64) (next *Received) {
	testkit.Eventually(b.T, time.Minute, func() bool {
		var err error
		next, err = NextRequest(b.Context(), b.conn, b.source, after, slog.New(slog.DiscardHandler))
		b.must(err)
		return next != nil
	}, "a request is written")
	return next
}

func checkWholeRow(b *testBucket) {
	want := &Row{
		Name: "n", Table: "t", Key: strings.Repeat("k", maxKey), Position: event.Position{Timeline: 2, Commit: 3, Index: 4}, Run: "r",
		Late: event.LateRepair, State: Waiting, Reason: " 100%\r\n", Aggregate: "a", Marker: true, HasLeft: true, LacksFeature: true,
		Hash: -1 << 40, RowIdentity: -1 << 41, Remapped: 7, Queue: 1 << 33, ParkedAt: time.Unix(9, 1).UTC(),
		ID: "i", AggregateType: "order", AggregateID: "ä", EventType: "truncated", Content: contentOf(strings.Repeat("0123456", 5000), "last"),
	}
	want.Content.CommittedAt = time.Unix(8, 1).UTC()
	for range 2 {
		b.write(want)
		got, err := Load(b.Context(), b.conn, b.source, "n")
		b.must(err)
		if !reflect.DeepEqual(got, want) {
			b.Errorf("got %.500s", fmt.Sprintf("%+.20v", got))
		}
		want.State = Parked
	}

	shortened, err := LoadWithin(b.Context(), b.conn, b.source, "n", 100)
	if err != nil || shortened.Content.Incomplete() == "" {
		b.Errorf("a row without its long value counts as complete; error %v", err)
	}

	b.must(b.conn.Purge(b.Context(), partOf(b.source, "n", 1), want.Revision))
	partial, err := Load(b.Context(), b.conn, b.source, "n")
	if partial != nil || err != nil {
		b.Errorf("a row without one of its parts is loaded; error %v", err)
	}
}

func checkLostRows(b *testBucket) {
	b.write(&Row{Name: "discarded", State: Discarded})
	first := b.write(&Row{Name: "first", State: Parked})
	second := b.write(&Row{Name: "second", State: Waiting})
	cp := &publish.Checkpoint{Parked: publish.Parked{Rows: 2, Upto: second.Revision}}
	b.write(&Row{Name: "later", State: Parked})
	b.write(&Row{Name: "first", State: Released, Queue: first.Revision})
	rows, err := ReadRows(b.Context(), b.conn, b.stream, b.source, cp)
	if err != nil || len(rows) != 4 || rows[1].Name != "first" {
		b.Fatalf("got %d rows, want 4 in the order in which they were parked; error %v", len(rows), err)
	}

	for _, operation := range []string{"DEL", "PURGE"} {
		b.put(&event.Message{Subject: b.conn.PutSubject(BucketKey(b.source, "second")), Headers: []event.Header{{Name: "KV-Operation", Value: operation}}})
		_, err = ReadRows(b.Context(), b.conn, b.stream, b.source, cp)
		if !publish.IsLoss(err) {
			b.Errorf("after %s: got %v", operation, err)
		}
	}

	b.write(&Row{Name: "later", State: "of a newer format"})
	_, err = List(b.Context(), b.conn, b.source)
	if err == nil {
		b.Error("a row in an unknown state counts as resolved")
	}
}

func checkSettled(b *testBucket) {
	var open []uint64 // more than fit into a message, in descending order
	last := uint64(2 * b.conn.MaxEntry() / bytesOfRevision)
	for revision := last; revision > 1; revision-- {
		open = append(open, revision)
	}
	var settled Settled
	b.must(settled.Advance(b.Context(), b.conn, b.source, last, open))
	b.must(settled.Advance(b.Context(), b.conn, b.source, 0, nil))
	if !settled.Covers(1) || slices.ContainsFunc(open, settled.Covers) {
		b.Errorf("want only revision 1 settled: %d of the first %d are open", len(settled.Open), settled.Upto)
	}

	// The record names later revisions than its own, as it does in a bucket that was renumbered.
	stored, err := ReadSettled(b.Context(), b.conn, b.source)
	if err != nil || stored.Covers(1) {
		b.Errorf("the record of another bucket counts; error %v", err)
	}
}

func checkRefusals(b *testBucket) {
	var rows []*Row
	for n := range uint64(RowsOfRequest + 2) {
		rows = append(rows, &Row{Name: fmt.Sprint(n), Queue: 10 + n})
	}
	var outcome *Outcome
	done := make(chan error, 1)
	go func() {
		var err error
		outcome, err = Resolve(b.Context(), b.conn, b.source, Retry, rows, time.Hour)
		done <- err
	}()

	request := &Received{}
	for index := range 2 {
		request = b.awaitRequest(request.Revision)
		b.answer(request.Revision, Answer{Done: true, Refused: map[int]string{index: request.Request.Rows[index].Name}})
	}
	b.must(<-done)
	if !outcome.Answered || !maps.Equal(outcome.Refused, map[uint64]string{10: "0", 1011: "1001"}) {
		b.Errorf("got %+v", outcome)
	}
}

func checkPublishing(b *testBucket) {
	command, err := Publishing(b.Context(), b.conn, b.source)
	b.must(err)
	rival := *command
	b.must(command.Next(b.Context(), Request{Action: Publish, More: true}))
	err = rival.Next(b.Context(), Request{Action: Publish})
	if !errors.Is(err, ErrBusy) {
		b.Errorf("a second command gets %v", err)
	}

	b.answer(command.revision, Answer{Finished: 3})
	resumed := b.awaitRequest(0)
	if !resumed.IsOpen() || resumed.Answer.Finished != 3 {
		b.Errorf("the next session continues from %+v", resumed.Answer)
	}

	b.answer(command.revision, Answer{Done: true, Refused: map[int]string{0: "no"}})
	b.must(command.Wait(b.Context(), nil))
	finished := b.awaitRequest(0)
	b.must(command.Next(b.Context(), Request{Action: Publish}))
	if finished.IsOpen() || command.Done || len(command.Refused) > 0 {
		b.Errorf("the finished request has the answer %+v, and the next one %+v", finished.Answer, command.Answer)
	}
}
