package ordered

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recorder is a Sender that records what is sent. If err is set, it fails with it.
type recorder struct {
	sent []nats.Msg
	err  error
}

func (r *recorder) PublishMsg(m *nats.Msg) error {
	if r.err != nil {
		return r.err
	}
	c := *m
	c.Header = nats.Header{event.HeaderMsgID: m.Header[event.HeaderMsgID]}
	c.Header[event.HeaderMsgID] = append([]string(nil), m.Header[event.HeaderMsgID]...)
	r.sent = append(r.sent, c)
	return nil
}

// takeSent returns the messages that were sent since the last call.
func (r *recorder) takeSent() []nats.Msg {
	sent := r.sent
	r.sent = nil
	return sent
}

var (
	testStream = &publish.Stream{Name: "S", Subjects: []string{">"}, DuplicateWindow: 2 * time.Minute}
	start      = time.Unix(1_700_000_000, 0)
)

func testRow(aggregate string, n int) *Row {
	r := &Row{Row: publish.Row{
		Stream: testStream, Size: 100, Position: event.Position{Timeline: 1, Commit: 7, Index: uint32(n)},
		Aggregate: event.AggregateKey(nil, "t", []byte("a"), []byte(aggregate)),
	}}
	r.Msg.Subject = "x." + aggregate
	r.Msg.ID = fmt.Sprintf("src/t/%d", n)
	r.Msg.Headers = []event.Header{
		{Name: event.HeaderMsgID, Value: r.Msg.ID},
		{Name: event.HeaderAggregateType, Value: "a"},
		{Name: event.HeaderAggregateID, Value: aggregate},
		{Name: event.HeaderPosition, Value: "src/" + r.Position.String()},
	}
	return r
}

func answer(m nats.Msg, body string) *nats.Msg {
	return &nats.Msg{Subject: m.Reply, Data: []byte(body)}
}

func stored(m nats.Msg, seq int) *nats.Msg {
	return answer(m, fmt.Sprintf(`{"stream":"S","seq":%d}`, seq))
}

const streamFull = `{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"stream":"S","seq":0}`

// ack passes an answer on to the publisher, and returns the row that it completes or refuses, nil if there is none.
func ack(pub *Publisher, m *nats.Msg, now time.Time) (*Row, error) {
	rows, err := pub.Ack(m, now)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], err
}

func mustAck(t *testing.T, pub *Publisher, m *nats.Msg, now time.Time) *Row {
	t.Helper()
	r, err := ack(pub, m, now)
	if err != nil {
		t.Fatalf("ack %s: %v", m.Data, err)
	}
	return r
}

func wantIDs(t *testing.T, got []nats.Msg, want ...int) {
	t.Helper()
	var g, w []string
	for _, m := range got {
		g = append(g, m.Header.Get(event.HeaderMsgID))
	}
	for _, n := range want {
		w = append(w, fmt.Sprintf("src/t/%d", n))
	}
	if strings.Join(g, " ") != strings.Join(w, " ") {
		t.Fatalf("sent %v, want %v", g, w)
	}
}

func TestAggregateHasOneMessageInFlightAndKeepsItsOrder(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	for n := 1; n <= 3; n++ {
		pub.Add(testRow("a", n), start)
	}
	for n := 1; n <= 3; n++ {
		sent := s.takeSent()
		wantIDs(t, sent, n)
		r := mustAck(t, pub, stored(sent[0], n), start)
		if !r.Done || r.Seq != uint64(n) {
			t.Fatalf("row %d: done %v, seq %d", n, r.Done, r.Seq)
		}
	}
	if !pub.Idle() {
		t.Fatal("not idle after every row is stored")
	}
}

func TestHotAggregateDoesNotStopOthers(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{MaxInFlight: 4})
	for n := 1; n <= 100; n++ {
		pub.Add(testRow("hot", n), start)
	}
	for n, aggregate := range []string{"b", "c", "d", "e"} {
		pub.Add(testRow(aggregate, 101+n), start)
	}
	wantIDs(t, s.takeSent(), 1, 101, 102, 103) // the window is 4; the 99 waiting rows do not count
	if rows := pub.Hottest(); rows != 100 {
		t.Fatalf("the hottest aggregate has %d rows", rows)
	}
	if messages, bytes := pub.InFlight(); messages != 4 || bytes != 400 || pub.Waiting() != 100 {
		t.Fatalf("%d messages, %d bytes in flight, %d waiting", messages, bytes, pub.Waiting())
	}
}

func TestRowAboveMaxInFlightBytesIsSentAlone(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{MaxInFlightBytes: 250})
	large := testRow("c", 3)
	large.Size = 1000
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("b", 2), start)
	pub.Add(large, start)
	pub.Add(testRow("d", 4), start)
	sent := s.takeSent()
	wantIDs(t, sent, 1, 2)
	mustAck(t, pub, stored(sent[0], 1), start)
	wantIDs(t, s.takeSent())
	mustAck(t, pub, stored(sent[1], 2), start)
	sent = s.takeSent()
	wantIDs(t, sent, 3)
	mustAck(t, pub, stored(sent[0], 3), start)
	wantIDs(t, s.takeSent(), 4)
}

func TestLateAckNeverCompletesANewerAttempt(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	first := s.takeSent()[0]
	pub.Disconnected(start)
	pub.Resolve(nil, start)
	second := s.takeSent()[0]
	if first.Reply == second.Reply {
		t.Fatalf("both attempts ask for an answer at %s", first.Reply)
	}
	if r := mustAck(t, pub, stored(first, 1), start); r != nil {
		t.Fatal("the first attempt's ack completed the row")
	}
	if r := mustAck(t, pub, stored(second, 1), start); r == nil {
		t.Fatal("the second attempt's ack did not complete the row")
	}
	if s := pub.Stats(); s.Late != 1 || s.Sent != 2 || s.Stored != 1 || s.Retries[publish.ReasonDisconnected] != 1 {
		t.Fatalf("stats %+v", s)
	}
}

func TestRepliesOnUnknownSubjectsAreIgnored(t *testing.T) {
	pub := New(&recorder{}, "in", Options{MaxInFlight: 2})
	pub.Add(testRow("a", 1), start)
	for _, subject := range []string{
		"", "in", "in.", "in.0", "in.0.", "in.0.2", "in.0.1.1", "in.1.1", "in.2.1", "in.-1.1", "in.x.1",
		"in.99999999999999999999.1", "other.0.1",
	} {
		if r := mustAck(t, pub, &nats.Msg{Subject: subject, Data: []byte(`{"stream":"S","seq":1}`)}, start); r != nil {
			t.Errorf("an answer at %q completed the row", subject)
		}
	}
}

func TestDuplicateOnTheFirstAttemptMustBeVerified(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("a", 2), start)
	r, err := ack(pub, answer(s.takeSent()[0], `{"stream":"S","seq":9,"duplicate":true}`), start)
	var dup *DuplicateError
	if !errors.As(err, &dup) || dup.Seq != 9 || dup.Row != r || r.Done {
		t.Fatalf("row %+v, error %v", r, err)
	}
	wantIDs(t, s.takeSent())
	pub.Confirm(dup.Row, dup.Seq, start)
	if !r.Done || !r.Duplicate || r.Seq != 9 {
		t.Fatalf("confirmed row: %+v", r)
	}
	wantIDs(t, s.takeSent(), 2)
}

// The outcome of an earlier attempt may be unknown. Even then the stream may hold another event under the row's id.
func TestDuplicateAfterAnUnknownOutcomeMustBeVerified(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	pub.Disconnected(start)
	pub.Resolve(nil, start)
	r, err := ack(pub, answer(s.takeSent()[1], `{"stream":"S","seq":9,"duplicate":true}`), start)
	if dup := (*DuplicateError)(nil); !errors.As(err, &dup) || r.Done {
		t.Fatalf("row %+v, error %v", r, err)
	}
}

func TestRowWithAReusedIDIsSentUnderItsPosition(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	r := movedRow("a", 1)
	r.Begun = true
	pub.Add(r, start)
	if _, err := pub.Ack(answer(s.takeSent()[0], `{"stream":"S","seq":9,"duplicate":true}`), start); err == nil {
		t.Fatal("the row is done")
	}
	if !pub.Rename(r, r.Position, start) {
		t.Fatal("the row is not renamed")
	}
	sent := s.takeSent()
	if want := "src/t/1;at=" + r.Position.String(); len(sent) != 1 || sent[0].Header.Get(event.HeaderMsgID) != want || r.First.ID != want+event.LeftMark {
		t.Fatalf("sent %v, want %s", sent, want)
	}
	if _, err := pub.Ack(answer(sent[0], `{"stream":"S","seq":9,"duplicate":true}`), start); err == nil {
		t.Fatal("the row is done")
	}
	if pub.Rename(r, r.Position, start) {
		t.Error("the row is renamed a second time")
	}
}

func TestContradictoryAcksAreReportedAsForged(t *testing.T) {
	const full = `{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"}}`
	for name, answers := range map[string][2]string{
		"acknowledged, then refused":       {`{"stream":"S","seq":9}`, full},
		"refused, then acknowledged":       {full, `{"stream":"S","seq":9}`},
		"acknowledged at another sequence": {`{"stream":"S","seq":9}`, `{"stream":"S","seq":10}`},
		"the same ack twice":               {`{"stream":"S","seq":9}`, `{"stream":"S","seq":9}`},
	} {
		s := &recorder{}
		pub := New(s, "in", Options{})
		pub.Add(testRow("a", 1), start)
		sent := s.takeSent()[0]
		if _, err := pub.Ack(answer(sent, answers[0]), start); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		pub.Add(testRow("b", 2), start) // another message is sent meanwhile
		_, err := pub.Ack(answer(sent, answers[1]), start)
		if forged := (*publish.ForgedAckError)(nil); errors.As(err, &forged) != (answers[0] != answers[1]) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReplySubjectsCannotBePredicted(t *testing.T) {
	seen := map[string]bool{}
	for range 2 {
		s := &recorder{}
		pub := New(s, "in", Options{})
		for n := range 100 {
			pub.Add(testRow("a", n), start)
			sent := s.takeSent()[0]
			_, token, _ := strings.Cut(strings.TrimPrefix(sent.Reply, "in."), ".")
			if seen[token] || len(token) < 10 {
				t.Fatalf("reply subject %s", sent.Reply)
			}
			seen[token] = true
			mustAck(t, pub, stored(sent, n+1), start)
		}
	}
}

// The row is sent because its message was deleted, and the stream may report it as a duplicate of just that message.
func TestDuplicateOfALostRowMustBeVerified(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	lost := testRow("a", 1)
	lost.OutOfOrder, lost.Missing = true, true
	pub.Add(lost, start)
	pub.Disconnected(start)
	pub.Resolve(nil, start)
	r, err := ack(pub, answer(s.takeSent()[1], `{"stream":"S","seq":9,"duplicate":true}`), start)
	if dup := (*DuplicateError)(nil); !errors.As(err, &dup) || r != lost || r.Done {
		t.Fatalf("row %+v, error %v", r, err)
	}
	pub.Again(lost, start)
	wantIDs(t, s.takeSent(), 1)
}

func TestAckOfAnotherStreamIsFatal(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	_, err := pub.Ack(answer(s.takeSent()[0], `{"stream":"T","seq":1}`), start)
	var foreign *publish.ForeignAckError
	if !errors.As(err, &foreign) || foreign.Want != "S" || foreign.Got != "T" {
		t.Fatalf("error %v", err)
	}
	if class, _ := publish.Classify(err); class != publish.Fatal {
		t.Fatalf("class %v", class)
	}
}

func TestPoisonMessageBlocksOnlyItsAggregate(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("a", 2), start)
	r, err := ack(pub, answer(s.takeSent()[0], `{"error":{"code":400,"err_code":10054,"description":"message size exceeds maximum allowed"}}`), start)
	if class, _ := publish.Classify(err); class != publish.Poison || r == nil || r.Msg.ID != "src/t/1" {
		t.Fatalf("row %v, error %v", r, err)
	}
	pub.Add(testRow("b", 3), start)
	wantIDs(t, s.takeSent(), 3)
}

// A stream that is full for a minute, with 1000 aggregates waiting, gets a few dozen retries instead of 358,000.
func TestFullStreamIsProbedWithOneMessage(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	now := start
	for n := range 1000 {
		pub.Add(testRow(fmt.Sprint(n), n+1), now)
	}
	refuse := func() {
		for _, m := range s.takeSent() {
			mustAck(t, pub, answer(m, streamFull), now)
		}
	}
	refuse()
	for end := now.Add(time.Minute); now.Before(end); {
		if now = pub.Next(); now.IsZero() {
			t.Fatal("no retry is scheduled")
		}
		if err := pub.Tick(now); err != nil {
			t.Fatal(err)
		}
		if len(s.sent) > 1 {
			t.Fatalf("%d messages sent to a full stream", len(s.sent))
		}
		refuse()
	}
	if sent := pub.Stats().Sent; sent < 1020 || sent > 1060 {
		t.Fatalf("%d messages sent", sent)
	}
	if reason, since, yes := pub.Probing(); !yes || reason != publish.ReasonStreamFull || !since.Equal(start) {
		t.Fatalf("probing %v for %q since %v", yes, reason, since)
	}
	acceptAll(t, pub, s, 1000)
}

// acceptAll acknowledges everything that is sent until all rows are stored. The window may at most double from round to round.
func acceptAll(t *testing.T, pub *Publisher, s *recorder, rows int) {
	t.Helper()
	now := pub.Next()
	for seq, most := 0, 1; seq < rows; most *= 2 {
		if err := pub.Tick(now); err != nil {
			t.Fatal(err)
		}
		sent := s.takeSent()
		if len(sent) == 0 || len(sent) > most {
			t.Fatalf("%d messages sent in a round of %d", len(sent), most)
		}
		for _, m := range sent {
			seq++
			mustAck(t, pub, stored(m, seq), now)
		}
	}
	if _, _, yes := pub.Probing(); yes || !pub.Idle() {
		t.Fatal("still probing after everything is stored")
	}
}

func TestNothingIsSentAfterATimeoutUntilTheStreamIsRead(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{AckTimeout: 5 * time.Second})
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("a", 2), start)
	pub.Add(testRow("b", 3), start)
	s.takeSent()
	if next := pub.Next(); !next.Equal(start.Add(5 * time.Second)) {
		t.Fatalf("next tick at %v", next)
	}
	now := pub.Next()
	if err := pub.Tick(now); err != nil {
		t.Fatal(err)
	}
	if reason, yes := pub.Uncertain(); !yes || reason != publish.ReasonTimeout || !pub.Next().IsZero() {
		t.Fatalf("uncertain %v: %q", yes, reason)
	}
	pub.Add(testRow("c", 4), now)
	wantIDs(t, s.takeSent())
	if after, rows := pub.Unresolved(testStream); rows != 2 || after != (publish.Mark{}) {
		t.Fatalf("%d rows unresolved after %v", rows, after)
	}

	tail := publish.NewTail(testStream, "src", 0, publish.State{First: 1, Last: 17})
	headers := headersOf(message{id: "src/t/1", aggregate: "a", position: event.Position{Timeline: 1, Commit: 7, Index: 1}})
	tail.Add(&publish.Message{Seq: 17, Header: headers})
	done := pub.Resolve([]*publish.Tail{tail}, now)
	if len(done) != 1 || done[0].Msg.ID != "src/t/1" || done[0].Seq != 17 {
		t.Fatalf("resolved %v", done)
	}
	sent := s.takeSent()
	wantIDs(t, sent, 3) // the row whose outcome was unknown goes first, and alone
	mustAck(t, pub, stored(sent[0], 18), now)
	wantIDs(t, s.takeSent(), 2, 4)
}

// If an outcome was unknown for so long that the stream may have forgotten the id, the tail is read again before sending.
func TestStreamIsReadAgainBeforeAStaleRowIsResent(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	pub.Disconnected(start)
	pub.Resolve(nil, start)
	mustAck(t, pub, answer(s.takeSent()[1], streamFull), start)
	now := start.Add(testStream.DuplicateWindow/2 + time.Second)
	if err := pub.Tick(now); err != nil {
		t.Fatal(err)
	}
	wantIDs(t, s.takeSent())
	if reason, yes := pub.Uncertain(); !yes || reason != publish.ReasonStale {
		t.Fatalf("uncertain %v: %q", yes, reason)
	}
	if _, rows := pub.Unresolved(testStream); rows != 1 {
		t.Fatalf("%d rows unresolved", rows)
	}
	pub.Resolve(nil, now)
	wantIDs(t, s.takeSent(), 1)
}

// A message that is on its way could be stored just after the tail has been read, and would then be sent again.
func TestStaleRowWaitsForTheAnswersToMessagesInFlight(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	now := start.Add(testStream.DuplicateWindow/2 + time.Second)
	pub.Add(testRow("a", 1), now)
	stale := testRow("b", 2)
	stale.SetLookedUp(start)
	pub.Add(stale, now)
	sent := s.takeSent()
	wantIDs(t, sent, 1)
	if reason, yes := pub.Uncertain(); yes {
		t.Fatalf("uncertain (%s) while a message is in flight", reason)
	}
	mustAck(t, pub, stored(sent[0], 1), now)
	if reason, _ := pub.Uncertain(); reason != publish.ReasonStale {
		t.Fatalf("uncertain: %q", reason)
	}
}

// An earlier process may have sent the row, and the server may have stored it since the stream was read.
func TestStreamIsReadAgainBeforeARowOfAnotherProcessIsSentLate(t *testing.T) {
	for _, late := range []bool{false, true} {
		s := &recorder{}
		pub := New(s, "in", Options{})
		r, now := testRow("a", 1), start
		r.SetLookedUp(start)
		if late {
			now = start.Add(testStream.DuplicateWindow/2 + time.Second)
		}
		pub.Add(r, now)
		if _, uncertain := pub.Uncertain(); uncertain != late || (len(s.takeSent()) == 0) != late {
			t.Errorf("late %v: uncertain %v", late, uncertain)
		}
	}
}

func TestRowRefusedByTheClientIsReported(t *testing.T) {
	s := &recorder{err: nats.ErrMaxPayload}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	var refused *SendError
	if err := pub.Tick(start); !errors.As(err, &refused) || refused.Row.Msg.ID != "src/t/1" || !errors.Is(err, nats.ErrMaxPayload) {
		t.Fatalf("error %v", err)
	}
}

func TestRowThatCannotBeSentHasAnUnknownOutcome(t *testing.T) {
	s := &recorder{err: nats.ErrReconnectBufExceeded}
	pub := New(s, "in", Options{})
	pub.Add(testRow("a", 1), start)
	if reason, yes := pub.Uncertain(); !yes || reason != publish.ReasonDisconnected {
		t.Fatalf("uncertain %v: %q", yes, reason)
	}
	s.err = nil
	pub.Resolve(nil, start)
	wantIDs(t, s.takeSent(), 1)
}

// The oldest rows all belong to one aggregate, and more rows than may be uncovered come after them. Sending must not stall, nor
// need a checkpoint for every row.
func TestMaxUncoveredNeverBlocksTheOldestRow(t *testing.T) {
	s := &recorder{}
	const limit, hot, others = 64, 500, 500
	pub := New(s, "in", Options{MaxUncovered: limit})
	for n := 1; n <= hot; n++ {
		pub.Add(testRow("hot", n), start)
	}
	for n := hot + 1; n <= hot+others; n++ {
		pub.Add(testRow(fmt.Sprint(n), n), start)
	}
	checkpoints := 0
	for seq := 1; !pub.Idle(); {
		if pub.tracker.uncovered > limit {
			t.Fatalf("%d rows sent beyond the checkpoint", pub.tracker.uncovered)
		}
		sent := s.takeSent()
		if len(sent) == 0 && !pub.CheckpointDue() {
			t.Fatalf("stalled with %d rows waiting", pub.Waiting())
		}
		for _, m := range sent {
			mustAck(t, pub, stored(m, seq), start)
			seq++
		}
		if pub.CheckpointDue() {
			checkpoints++
			pub.Covered(pub.Progress().FinishedRows, start)
		}
	}
	if most := (hot + others) / (limit / 8); checkpoints > most {
		t.Fatalf("%d checkpoints", checkpoints)
	}
}

func TestMarkIsExactWhenNothingIsInFlight(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	cp := &publish.Checkpoint{Streams: map[string]publish.Mark{"S": {Seq: 40, MsgID: "src/t/0"}}}
	pub.Open(cp, publish.NewTail(testStream, "src", 0, publish.State{First: 1, Last: 50}))
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("b", 2), start)
	if p := pub.Progress(); p.Marks["S"] != (publish.Mark{Seq: 50}) || !p.Position.IsZero() {
		t.Fatalf("progress %+v", p)
	}
	sent := s.takeSent()
	mustAck(t, pub, stored(sent[1], 51), start)
	if p := pub.Progress(); p.Marks["S"] != (publish.Mark{Seq: 50}) || p.FinishedRows != 0 {
		t.Fatalf("row 2 is stored at 51 and row 1 is not: %+v", p)
	}
	mustAck(t, pub, stored(sent[0], 52), start)
	p := pub.Progress()
	if p.Marks["S"] != (publish.Mark{Seq: 52, MsgID: "src/t/1"}) || p.Position.Index != 2 || p.FinishedRows != 2 {
		t.Fatalf("progress %+v", p)
	}
	if pub.Highest(testStream) != p.Marks["S"] {
		t.Fatalf("highest %+v", pub.Highest(testStream))
	}
}

// A verified duplicate can have a lower stream sequence than the newest mark when its row was sent. The mark then moves back.
func TestMarkMovesBackForAnEarlierDuplicate(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	cp := &publish.Checkpoint{Streams: map[string]publish.Mark{"S": {Seq: 40}}}
	pub.Open(cp, publish.NewTail(testStream, "src", 0, publish.State{First: 1, Last: 50}))
	pub.Add(testRow("a", 1), start)
	pub.Add(testRow("b", 2), start)
	r, err := ack(pub, answer(s.takeSent()[1], `{"stream":"S","seq":45,"duplicate":true}`), start)
	if err == nil {
		t.Fatal("no error for a duplicate of a row never sent")
	}
	pub.Confirm(r, 45, start)
	if p := pub.Progress(); p.Marks["S"].Seq != 40 {
		t.Fatalf("row 2 at 45 would not be read after %+v", p.Marks["S"])
	}
}

func TestRepeatedHeaderIsSentWithAllItsValues(t *testing.T) {
	var o outgoing
	m := event.Message{Headers: []event.Header{{Name: "a", Value: "1"}, {Name: "b", Value: "2"}, {Name: "a", Value: "3"}}}
	got := o.fill(&m, "in.0.1").Header
	if fmt.Sprint(got["a"], got["b"]) != "[1 3] [2]" {
		t.Fatalf("headers %v", got)
	}
	m.Headers = m.Headers[:1]
	if got = o.fill(&m, "in.0.1").Header; fmt.Sprint(got) != "map[a:[1]]" {
		t.Fatalf("the next message's headers %v", got)
	}
}

// lastReply is a Sender that only records reply subjects, to measure the publisher alone.
type lastReply struct{ replies []string }

func (s *lastReply) PublishMsg(m *nats.Msg) error {
	s.replies = append(s.replies, m.Reply)
	return nil
}

// steadyLoad keeps a publisher busy with rows of many aggregates, and acknowledges them in a scattered order.
type steadyLoad struct {
	sender lastReply
	pub    *Publisher
	rows   []*Row
	ack    nats.Msg
	seq    uint64
}

func newSteadyLoad(aggregates int) *steadyLoad {
	s := &steadyLoad{}
	s.pub = New(&s.sender, "_INBOX.abcdefghijklmnopqrstuv", Options{})
	for n := range aggregates {
		r := testRow(fmt.Sprint(rand.IntN(aggregates)), n)
		for len(r.Msg.Headers) < 10 {
			r.Msg.Headers = append(r.Msg.Headers, event.Header{Name: fmt.Sprint("h", len(r.Msg.Headers)), Value: "v"})
		}
		s.rows = append(s.rows, r)
	}
	return s
}

// step adds a row and acknowledges a message. At first it only adds, until 256 messages are in flight.
func (s *steadyLoad) step(now time.Time) {
	if n := len(s.rows); n > 0 {
		r := s.rows[n-1]
		s.rows = s.rows[:n-1]
		r.Done, r.Sent, r.outcomeUnknown = false, time.Time{}, false
		s.pub.Add(r, now)
	}
	if len(s.sender.replies) < 256 && len(s.rows) > 0 {
		return
	}
	last := len(s.sender.replies) - 1
	i := int(s.seq*2654435761) % (last + 1)
	s.ack.Subject = s.sender.replies[i]
	s.sender.replies[i] = s.sender.replies[last]
	s.sender.replies = s.sender.replies[:last]
	s.seq++
	s.ack.Data = append(s.ack.Data[:0], `{"stream":"S", "seq":`...)
	s.ack.Data = append(strconv.AppendUint(s.ack.Data, s.seq, 10), '}')
	r, err := ack(s.pub, &s.ack, now)
	if err != nil {
		panic(err)
	}
	s.rows = append(s.rows, r)
	if s.pub.CheckpointDue() {
		s.pub.Covered(s.pub.Progress().FinishedRows, now)
	}
}

func TestPublisherAllocatesOnlyTheReplySubject(t *testing.T) {
	s := newSteadyLoad(2000)
	for range 50_000 {
		s.step(start)
	}
	if allocs := testing.AllocsPerRun(50_000, func() { s.step(start) }); allocs > 1 {
		t.Fatalf("%v allocations a row", allocs)
	}
}

func BenchmarkPublisher(b *testing.B) {
	s := newSteadyLoad(10_000)
	for range 50_000 {
		s.step(start)
	}
	b.ReportAllocs()
	for b.Loop() {
		s.step(start)
	}
}

// A reserved row may wait for late rows of its aggregate. These are sent even when MaxUncovered stops all other rows.
func TestLateRowIsSentDespiteMaxUncovered(t *testing.T) {
	rec := &recorder{}
	pub := New(rec, "inbox", Options{MaxUncovered: 8})
	pub.Reserve(testRow("blocked", 1))
	for n := 2; n < 20; n++ {
		pub.Add(testRow(strconv.Itoa(n), n), start)
	}
	if sent := len(rec.takeSent()); sent != 7 {
		t.Fatalf("%d rows were sent beyond the checkpoint", sent)
	}
	for seq := 1; seq <= 30; seq++ { // many more than MaxUncovered
		late := testRow("blocked", 100+seq)
		late.OutOfOrder = true
		pub.Add(late, start)
		sent := rec.takeSent()
		if len(sent) != 1 || sent[0].Header[event.HeaderMsgID][0] != late.Msg.ID {
			t.Fatalf("late row %d: sent %v", seq, sent)
		}
		mustAck(t, pub, stored(sent[0], seq), start)
	}
}

func TestALateRowDoesNotMoveTheCheckpoint(t *testing.T) {
	for _, n := range []int{1, 9} {
		b := newBatchPublisher(t, Options{})
		b.add("a", 5, 5)
		late := b.row("b", n)
		late.OutOfOrder = true
		b.Add(late, b.now)

		b.ackAll()

		if p := b.Progress(); p.Position.Index != 5 || p.FinishedRows != 2 {
			t.Errorf("after late row %d: %+v", n, p)
		}
	}
}

func TestAHaltedPublisherOnlyTakesAnswers(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	b.add("a", 1, 2)

	b.Halt()
	b.ackAll()

	b.wantNothingSent("the publisher is halted")
	if p := b.Progress(); p.FinishedRows != 1 {
		t.Errorf("progress %+v", p)
	}
}

// The server may still store the message whose id is in process. Further refusals do not show for how long it remembers the id.
func TestStreamIsReadBeforeARowWhoseIDWasInProcessIsSentLate(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	b.add("a", 1, 1)

	for range 2 {
		mustAck(t, b.Publisher, answer(b.takeSent()[0], `{"error":{"code":409,"err_code":10158}}`), b.now)
		b.now = b.now.Add(b.stream.DuplicateWindow / 3)
		if err := b.Tick(b.now); err != nil {
			t.Fatal(err)
		}
	}

	b.wantNothingSent("the stream may soon forget the id")
}

func TestARefusalOfTheClientIsReportedUntilItsOwnRowIsRemoved(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{})
	other, refused := testRow("a", 1), testRow("b", 2)
	pub.Add(other, start)
	s.err = nats.ErrMaxPayload
	pub.Add(refused, start)
	pub.Add(testRow("c", 3), start)
	s.err = nil
	_, _ = pub.Ack(answer(s.takeSent()[0], `{"error":{"code":400,"err_code":10054}}`), start)

	for _, r := range []*Row{other, refused} {
		if err := pub.Tick(start); err == nil {
			t.Fatal("the refused row is not reported")
		}
		pub.Remove(r)
	}

	if err := pub.Tick(start); err != nil {
		t.Fatal(err)
	}
	wantIDs(t, s.takeSent(), 3)
}

func TestAMessageKeepsNothingOfTheOneBefore(t *testing.T) {
	var o outgoing
	dice := rand.New(rand.NewPCG(1, 0))
	for n := range 300 {
		m := event.Message{Body: []byte("body")[:dice.IntN(2)]}
		want := nats.Header{}
		for i := range 1 + dice.IntN(3) {
			h := event.Header{Name: fmt.Sprint("h", dice.IntN(4)), Value: fmt.Sprint(n, i)}
			m.Headers = append(m.Headers, h)
			want.Add(h.Name, h.Value)
		}

		if got := o.fill(&m, ""); fmt.Sprint(got.Header, got.Data) != fmt.Sprint(want, m.Body) {
			t.Fatalf("message %d has %v and %q, want %v and %q", n, got.Header, got.Data, want, m.Body)
		}
	}
}

func TestAReusedRowKeepsNothingOfItsLastMessage(t *testing.T) {
	r := movedRow("a", 1)
	r.Row = publish.Row{
		Msg: r.Msg, First: r.First, Aggregate: r.Aggregate, Position: r.Position, Stream: r.Stream, VaryingHeaders: []event.HeaderField{{}},
		Begun: true, OutOfOrder: true, Missing: true, Varies: true, DerivedSubject: true, Done: true, Duplicate: true, Seq: 1, Size: 1, Sent: start,
	}
	r.Bulk = true
	r.SetLookedUp(start)

	r.Reset()

	if got := fmt.Sprintf("%+v", r); got != fmt.Sprintf("%+v", &Row{}) {
		t.Errorf("the row is %s", got)
	}
}

func TestBothMessagesOfARowWithoutAPositionAreRenamedOnce(t *testing.T) {
	for _, at := range []event.Position{{}, {Commit: 7}} {
		s := &recorder{}
		pub := New(s, "in", Options{})
		r := movedRow("a", 1)
		r.Position, r.Begun = event.Position{}, true
		pub.Add(r, start)

		for _, want := range []bool{true, false} {
			if _, err := pub.Ack(answer(s.takeSent()[0], `{"stream":"S","seq":9,"duplicate":true}`), start); err == nil {
				t.Fatal("the row is done")
			}
			renamed := pub.Rename(r, at, start)
			if id := "src/t/1;at=" + at.String(); renamed != want || r.Msg.ID != id || r.First.ID != id+event.LeftMark {
				t.Fatalf("renamed: %t, to %s and %s; want %t, to %s", renamed, r.First.ID, r.Msg.ID, want, id)
			}
		}
	}
}
