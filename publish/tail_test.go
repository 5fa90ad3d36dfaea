package publish

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
)

func readTail(t *testing.T, s *Stream, after uint64) *Tail {
	t.Helper()
	tail, err := s.ReadTail(testContext(t), after, "src")
	if err != nil {
		t.Fatal(err)
	}
	return tail
}

func TestTailOfAnEmptyRangeIsEmpty(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	if tail := readTail(t, s, 0); tail.Count != 0 || tail.Mark() != (Mark{}) {
		t.Fatalf("of an empty stream: %+v", tail)
	}
	seq := put(t, c, rowFor(s, "a", 1))
	if tail := readTail(t, s, seq); tail.Count != 0 || tail.Last != 1 {
		t.Fatalf("after the last message: %+v", tail)
	}
}

// Another client can write an id without a position, or a position far ahead.
func TestTailFindsRowsByIDAndPosition(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	put(t, c, rowFor(s, "a", 1))
	put(t, c, rowFor(s, "a", 5))
	putForeign(t, c, "x.theirs")
	other := rowFor(s, "a", 9)
	other.Msg.SetID("src2/t/9") // another source whose name begins like ours
	put(t, c, other)
	put(t, c, rowFor(s, "b", 6))
	reused := rowFor(s, "b", 8)
	reused.Msg.SetID(event.MsgIDAt("src/t/8", reused.Position))
	put(t, c, reused)
	unplaced := rowFor(s, "a", 3)
	unplaced.Position, unplaced.Msg.Headers = event.Position{}, unplaced.Msg.Headers[:3]
	put(t, c, unplaced)

	tail := readTail(t, s, 1)
	if tail.Count != 4 || tail.Last != 7 || tail.Highest.Index != 8 || tail.Mark() != (Mark{Seq: 7, MsgID: "src/t/3"}) {
		t.Fatalf("tail %+v", tail)
	}
	for _, c := range []struct {
		aggregate string
		n         int
		seq       uint64
		overtaken bool
		why       string
	}{
		{"a", 5, 2, false, "it was read"},
		{"b", 6, 5, true, "it was read, and a later one too"},
		{"b", 8, 6, false, "it was read under an id of its own"},
		{"a", 3, 0, true, "a later row of its aggregate was read, and its id without a position"},
		{"a", 7, 0, false, "it is later than what was read of its aggregate"},
		{"c", 4, 0, false, "nothing of its aggregate was read"},
	} {
		r := rowFor(s, c.aggregate, c.n)
		seq, ok := tail.Stored(r)
		removed, overtaken := tail.Overtaken(r.Aggregate, r.Position)
		if seq != c.seq || ok != (c.seq > 0) || overtaken != c.overtaken || removed {
			t.Errorf("row %d of %s: %d, %v, overtaken %v, removed %v: %s", c.n, c.aggregate, seq, ok, overtaken, removed, c.why)
		}
	}
	if seq, ok := tail.Stored(unplaced); !ok || seq != 7 {
		t.Error("a row that was read from its table is not recognised")
	}
	unplaced.Aggregate = rowFor(s, "b", 3).Aggregate
	if _, ok := tail.Stored(unplaced); ok {
		t.Error("the message of another aggregate counts as the row")
	}
}

func TestATailForgetsOnlyCoveredRowsThatWereReadFromTheirTables(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	rows := []*Row{rowFor(s, "a", 1), rowFor(s, "a", 2), rowFor(s, "a", 3), rowFor(s, "a", 4)}
	for _, r := range rows[1:] {
		r.Position, r.Msg.Headers = event.Position{}, r.Msg.Headers[:3]
	}
	for _, r := range rows {
		put(t, c, r)
	}

	tail, err := s.ReadUncovered(testContext(t), 0, 3, "src")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, false, true, true} {
		if _, has := tail.Stored(rows[i]); has != want {
			t.Errorf("the tail has row %d: %t", i+1, has)
		}
	}
}

func TestTailReportsWhetherARowMayHaveBeenRemoved(t *testing.T) {
	c := connect(t, startServer(t, nil))
	for name, remove := range map[string]func(jetstream.Stream) error{
		"by age or size":   func(s jetstream.Stream) error { return s.Purge(testContext(t), jetstream.WithPurgeSequence(2)) },
		"a single message": func(s jetstream.Stream) error { return s.DeleteMsg(testContext(t), 2) },
		"nothing removed":  func(jetstream.Stream) error { return nil },
	} {
		stream := strings.ReplaceAll(name, " ", "_")
		s := ensure(t, c, StreamConfig{Name: stream}, stream+".*")
		for n := 1; n <= 3; n++ {
			r := rowFor(s, "a", n)
			r.Msg.Subject = stream + ".a"
			put(t, c, r)
		}
		js, err := c.JetStream().Stream(testContext(t), stream)
		if err == nil {
			err = remove(js)
		}
		if err != nil {
			t.Fatal(err)
		}
		r := rowFor(s, "a", 0)
		removed, overtaken := readTail(t, s, 0).Overtaken(r.Aggregate, r.Position)
		if !overtaken || removed != (name != "nothing removed") {
			t.Errorf("%s: overtaken %v, removed %v", name, overtaken, removed)
		}
	}
}

func TestMessagesAreFoundUnderTransformedSubjects(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	s.ReadOnly([]string{"x.*"})
	put(t, c, rowFor(s, "a", 1))
	js, err := c.JetStream().Stream(testContext(t), "S")
	if err != nil {
		t.Fatal(err)
	}
	config := js.CachedInfo().Config
	config.SubjectTransform = &jetstream.SubjectTransformConfig{Source: "x.*", Destination: "v1.x.{{wildcard(1)}}"}
	if _, err := c.JetStream().UpdateStream(testContext(t), config); err != nil {
		t.Fatal(err)
	}
	second := rowFor(s, "a", 2)
	seq := put(t, c, second)
	if tail := readTail(t, s, 0); tail.Count != 2 {
		t.Errorf("%d messages found", tail.Count)
	}
	if same, err := s.VerifyDuplicate(testContext(t), seq, second); !same || err != nil {
		t.Errorf("the row's own message does not count as the same: %v", err)
	}
	if last, err := c.LastEvent(testContext(t), "S", []string{"x.*"}, "src"); last == nil || err != nil {
		t.Errorf("the last event is not found: %v", err)
	}
	if again := ensure(t, c, StreamConfig{Name: "S"}, "x.*"); fmt.Sprint(again.StoredUnder()) != "[>]" {
		t.Errorf("stored under %v", again.StoredUnder())
	}
}

func TestTailOfAStreamWithDeletedMessagesIsRead(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	ctx := testContext(t)
	for n := 1; n <= 20; n++ {
		put(t, c, rowFor(s, fmt.Sprint(n), n))
	}
	js, err := c.JetStream().Stream(ctx, "S")
	if err != nil {
		t.Fatal(err)
	}
	for _, seq := range []uint64{3, 10, 11, 19, 20} {
		if err := js.DeleteMsg(ctx, seq); err != nil {
			t.Fatal(err)
		}
	}
	if tail := readTail(t, s, 2); tail.Count != 13 || tail.Last != 20 || tail.Mark().MsgID != "" {
		t.Fatalf("with messages deleted: %d read, last %d", tail.Count, tail.Last)
	}
	if tail := readTail(t, s, 18); tail.Count != 0 {
		t.Fatalf("%d read after the last message", tail.Count)
	}
	if err := js.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	if tail := readTail(t, s, 2); tail.Count != 0 || tail.Last != 20 {
		t.Fatalf("purged: %d read, last %d", tail.Count, tail.Last)
	}
}

func TestTailReadsMoreThanOneBatch(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	const rows = tailBatch*2 + 500
	fill(t, c, s, rows)
	if tail := readTail(t, s, 0); tail.Count != rows || tail.Highest.Index != rows {
		t.Fatalf("%d of %d read", tail.Count, rows)
	}
}

// fill stores rows 1 to n, pipelined.
func fill(t testing.TB, c *Conn, s *Stream, n int) {
	t.Helper()
	js := c.JetStream()
	for i := 1; i <= n; i++ {
		if _, err := js.PublishMsgAsync(natsMsg(rowFor(s, fmt.Sprint(i%1000), i)), jetstream.WithStallWait(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	<-js.PublishAsyncComplete()
}

// Reading ends at the last message under the current subjects and those that the checkpoint names. Messages that other clients
// stored after it cost nothing.
func TestTailReadsCurrentAndPreviousSubjects(t *testing.T) {
	c := connect(t, startServer(t, nil))
	ensure(t, c, StreamConfig{Name: "S"}, "x.*", "theirs.>")
	s := ensure(t, c, StreamConfig{Name: "S"}, "y.*")
	put(t, c, rowFor(s, "a", 1)) // under x.*, the subject before the template was changed
	for range 50 {
		putForeign(t, c, "theirs.b")
	}
	s.ReadOnly([]string{"x.*"})
	tail := readTail(t, s, 0)
	if _, ok := tail.Stored(rowFor(s, "a", 1)); !ok || tail.Count != 1 || tail.Last != 51 {
		t.Fatalf("tail %+v", tail)
	}
	got, err := s.subjectsToRead(testContext(t))
	if err != nil || fmt.Sprint(got) != "[y.* x.*]" {
		t.Fatalf("reads %v, %v", got, err)
	}
	if one := consumerFilter(got); one != "" { // reading several subjects is far slower than reading all
		t.Fatalf("a consumer reads %s alone", one)
	}
	s.ReadOnly(nil)
	if got, err := s.subjectsToRead(testContext(t)); err != nil || fmt.Sprint(got) != "[>]" {
		t.Fatalf("reads %v when it is not known what was written, %v", got, err)
	}
}

// The common case is one outbox, whose subject is the consumer's filter. Every supported server has to accept it.
func TestTailOfOneSubjectIsRead(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	for n := 1; n <= 3; n++ {
		put(t, c, rowFor(s, "a", n))
	}
	s.ReadOnly([]string{"x.*"})
	if one := consumerFilter(s.filter); one != "x.*" {
		t.Fatalf("reads %q", one)
	}
	if tail := readTail(t, s, 0); tail.Count != 3 || tail.Last != 3 {
		t.Fatalf("tail %+v", tail)
	}
}

func TestTailOfAWorkQueueIsReadWithoutAConsumer(t *testing.T) {
	c := connect(t, startServer(t, nil))
	ctx := testContext(t)
	if _, err := c.JetStream().CreateStream(ctx, jetstream.StreamConfig{
		Name: "S", Subjects: []string{"x.*"},
		Retention: jetstream.WorkQueuePolicy,
	}); err != nil {
		t.Fatal(err)
	}
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	for n := 1; n <= 5; n++ {
		put(t, c, rowFor(s, "a", n))
	}
	js, err := c.JetStream().Stream(ctx, "S")
	if err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteMsg(ctx, 3); err != nil {
		t.Fatal(err)
	}
	if tail := readTail(t, s, 1); tail.Count != 3 || tail.Highest.Index != 5 {
		t.Fatalf("tail %+v", tail)
	}
}

func TestMarkIsVerified(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	ctx := testContext(t)
	for n := 1; n <= 3; n++ {
		put(t, c, rowFor(s, "a", n))
	}
	mark := Mark{Seq: 3, MsgID: "src/t/3"}
	var lost *LostError
	for _, m := range []Mark{{}, {Seq: 3}, mark} {
		if err := s.VerifyMark(ctx, m); err != nil {
			t.Errorf("mark %+v: %v", m, err)
		}
	}
	if err := s.VerifyMark(ctx, Mark{Seq: 5, MsgID: "src/t/5"}); !errors.As(err, &lost) || lost.From != 4 || lost.To != 5 {
		t.Errorf("a stream that ends before its mark: %v", err)
	}
	if err := s.VerifyMark(ctx, Mark{Seq: 3, MsgID: "src/t/8"}); !errors.As(err, &lost) || lost.To != 3 {
		t.Errorf("a stream with another message at its mark: %v", err)
	}
	js, err := c.JetStream().Stream(ctx, "S")
	if err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteMsg(ctx, 3); err != nil {
		t.Fatal(err)
	}
	if err := s.VerifyMark(ctx, mark); err != nil {
		t.Errorf("the message at the mark was removed: %v", err)
	}
	if err := c.JetStream().DeleteStream(ctx, "S"); err != nil {
		t.Fatal(err)
	}
	if err := s.VerifyMark(ctx, mark); !errors.As(err, &lost) || lost.From != 1 || lost.To != 3 {
		t.Errorf("a stream that was deleted: %v", err)
	}
	_, err = c.EnsureStream(ctx, StreamConfig{Name: "S", Create: true}, []string{"x.*"}, true)
	if !errors.As(err, &lost) {
		t.Errorf("a deleted stream that a checkpoint names was created again: %v", err)
	}
}

// In two histories of a database, the same position can mean different rows.
func TestMessagesOfAnotherHistoryDoNotAffectTheOrder(t *testing.T) {
	s := &Stream{Name: "S"}
	s.IgnoreOrderUpTo(2)
	tail := tailOf(s, message{id: "src/t/5", aggregate: "a", position: at(5)}, message{id: "src/t/9", aggregate: "a", position: at(9)},
		message{id: "src/t/6", aggregate: "b", position: at(6)})
	if tail.Highest != at(9) || tail.Newest != at(6) || tail.Count != 3 {
		t.Fatalf("%+v", tail)
	}
	for _, tc := range []struct {
		id, aggregate     string
		p                 event.Position
		stored, overtaken bool
	}{
		{"src/t/5", "a", at(5), true, false},  // itself
		{"src/t/5", "a", at(4), false, false}, // another row that was given the same id
		{"src/t/4", "a", at(4), false, false}, // overtaken in the other history
		{"src/t/3", "b", at(3), false, true},  // overtaken in the current history
		{"src/t/6", "b", at(6), true, false},
	} {
		key := event.AggregateKey(nil, "t", []byte("a"), []byte(tc.aggregate))
		_, stored := tail.Has([]byte(tc.id), key, tc.p)
		if _, overtaken := tail.Overtaken(key, tc.p); stored != tc.stored || overtaken != tc.overtaken {
			t.Errorf("%s at %s: stored %v, overtaken %v", tc.id, tc.p, stored, overtaken)
		}
	}
}

func at(n uint32) event.Position { return event.Position{Timeline: 1, Commit: 7, Index: n} }

func tailOf(s *Stream, messages ...message) *Tail {
	tail := NewTail(s, "src", 0, State{First: 1, Last: uint64(len(messages))})
	for i, m := range messages {
		tail.Add(&Message{Seq: uint64(i + 1), Header: headersOf(m)})
	}
	return tail
}

// Messages that remain after a loss do not prove that earlier rows are stored. Those rows are late when they are stored again.
func TestLostRowIsOvertakenByRemainingMessages(t *testing.T) {
	s := &Stream{Name: "S"}
	s.IgnoreOrderUpTo(1)
	s.SetLostUpTo(3)
	var messages []message
	for _, m := range []struct {
		n         uint32
		aggregate string
	}{{9, "other history"}, {5, "a"}, {4, "a"}, {8, "b"}} {
		messages = append(messages, message{id: fmt.Sprint("src/t/", m.n), aggregate: m.aggregate, position: at(m.n)})
	}
	tail := tailOf(s, messages...)
	for _, tc := range []struct {
		aggregate         string
		n                 uint32
		stored, overtaken bool
	}{
		{"a", 3, false, true}, {"a", 5, true, false}, {"a", 6, false, false}, {"other history", 3, false, false}, {"b", 3, false, true}, {"c", 3, false, false},
	} {
		key := event.AggregateKey(nil, "t", []byte("a"), []byte(tc.aggregate))
		_, stored := tail.Has([]byte(fmt.Sprint("src/t/", tc.n)), key, at(tc.n))
		if _, overtaken := tail.Overtaken(key, at(tc.n)); stored != tc.stored || overtaken != tc.overtaken {
			t.Errorf("row %d of %s: stored %v, overtaken %v", tc.n, tc.aggregate, stored, overtaken)
		}
	}
}

// A truncation that is published again would remove the later rows, and an earlier change would bring its row back.
func TestTailKnowsWhatWasRemovedAroundAMarker(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	marker := rowFor(s, "all", 3)
	marker.Msg.Headers = append(marker.Msg.Headers, event.Header{Name: event.HeaderMarker, Value: "truncated"})
	put(t, c, marker)
	put(t, c, rowFor(s, "b", 6))
	tail := readTail(t, s, 0)
	for _, tail.removed = range []bool{false, true} {
		for _, tc := range []struct {
			table        string
			index        uint32
			marker, want bool
		}{{"t", 2, false, true}, {"t", 4, false, false}, {"t", 4, true, true}, {"t", 7, true, false}, {"u", 2, true, false}} {
			at := marker.Position
			at.Index = tc.index
			if got := tail.RemovedAtMarker(tc.table, tc.marker, at); got != (tc.want && tail.removed) {
				t.Errorf("%+v, the stream removes messages: %t; got %t", tc, tail.removed, got)
			}
		}
	}
}

func TestWhenAStreamMayHaveRemovedMessagesAfterAMark(t *testing.T) {
	for state, want := range map[State]bool{{First: 6}: false, {First: 7}: true, {First: 1, Deleted: 1}: true} {
		if got := NewTail(&Stream{}, "src", 5, state).removed; got != want {
			t.Errorf("after sequence 5 in %+v: got %v", state, got)
		}
	}
}

func TestAnInsertIsRecognizedOnlyByItsIDPositionAndCommitTime(t *testing.T) {
	committed := time.Unix(1e9, 0)
	tail := NewTail(&Stream{}, "src", 0, State{})
	for _, id := range []string{"src/t/1@77", "src/t/2" + event.LeftMark} {
		header := headersOf(message{id: id, aggregate: "a", position: at(5)})
		header.Del(event.HeaderID)
		header.Set(event.HeaderCommittedAt, committed.Format(time.RFC3339Nano))
		tail.Add(&Message{Seq: 1, Header: header})
	}

	for name, change := range map[string]func(*event.Event){
		"the same":            func(*event.Event) {},
		"only its departure":  func(ev *event.Event) { ev.ID = []byte("2") },
		"another position":    func(ev *event.Event) { ev.Position = at(4) },
		"another commit time": func(ev *event.Event) { ev.CommittedAt = committed.Add(time.Microsecond) },
		"a change of a table": func(ev *event.Event) { ev.Table.Changes = true },
	} {
		ev := &event.Event{Table: &event.Table{}, ID: []byte("1"), Position: at(5), CommittedAt: committed}
		change(ev)
		if _, found := tail.HasInsert(ev); found != (name == "the same") {
			t.Errorf("%s: found is %t", name, found)
		}
	}
}

func TestMessagesOfTheFirstFormatAreRecognized(t *testing.T) {
	for stored, now := range map[string]string{"src/t/1": "src/t/1@77", "src/t/1;left": "src/t/1@-77;left", "src/t/a@b": "src/t/a%40b@77"} {
		tail := tailOf(&Stream{}, message{id: stored, position: at(5)})
		if _, found := tail.Has([]byte(now), nil, at(5)); !found {
			t.Errorf("%s is not found as %s", now, stored)
		}
	}
}

func TestWhatARemovedMessageProvesDependsOnTheStreamAndItsLosses(t *testing.T) {
	for name, c := range map[string]struct {
		stream      Stream
		lostUpTo    uint64
		row, change bool
	}{
		"a work queue":                     {Stream{Retention: jetstream.WorkQueuePolicy}, 0, true, true},
		"an interest stream":               {Stream{Retention: jetstream.InterestPolicy}, 0, true, true},
		"a limit per subject":              {Stream{MaxMsgsPerSubject: 2}, 0, true, true},
		"a work queue after a loss":        {Stream{Retention: jetstream.WorkQueuePolicy}, 1, false, false},
		"a limit per subject after a loss": {Stream{MaxMsgsPerSubject: 2}, 1, true, false},
	} {
		c.stream.SetLostUpTo(c.lostUpTo)
		tail := NewTail(&c.stream, "src", 0, State{First: 1, Last: 3})
		marker := headersOf(message{id: "src/t/5", aggregate: "a", position: at(5)})
		marker.Set(event.HeaderMarker, "truncated")
		tail.Add(&Message{Seq: 1, Header: marker})
		tail.Add(&Message{Seq: 2, Header: headersOf(message{id: "src/t2/9", aggregate: "a", position: at(9)})})
		tail.Add(&Message{Seq: 3, Header: headersOf(message{id: "src/t/1", aggregate: "a", position: at(1)})})

		aggregate := testRow("a", 0).Aggregate
		if removed, overtaken := tail.Overtaken(aggregate, at(4)); !overtaken || removed != c.row {
			t.Errorf("%s: an earlier row is overtaken: %t, and was removed: %t", name, overtaken, removed)
		}
		if got := tail.RemovedAtMarker("t", false, at(4)); got != c.change {
			t.Errorf("%s: a change before the marker was removed: %t", name, got)
		}
		if _, overtaken := tail.Overtaken(aggregate, at(6)); overtaken || tail.RemovedAtMarker("t", true, at(6)) {
			t.Errorf("%s: the message of another table counts", name)
		}
	}
}
