package ordered

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

// movedRow returns a testRow that has a First message too.
func movedRow(aggregate string, n int) *Row {
	r := testRow(aggregate, n)
	first := r.Msg
	first.ID += event.LeftMark
	first.Headers = append([]event.Header{{Name: event.HeaderMsgID, Value: first.ID}}, r.Msg.Headers[1:]...)
	r.First = &first
	return r
}

func wantSent(t *testing.T, s *recorder, id string) *recorder {
	t.Helper()
	if len(s.sent) != 1 || s.sent[0].Header.Get(event.HeaderMsgID) != id {
		t.Fatalf("%d messages were sent: %v; want only %s", len(s.sent), s.sent, id)
	}
	return s
}

func TestBothMessagesOfARowAreSentInSuccession(t *testing.T) {
	s := &recorder{}
	pub := New(s, "in", Options{MaxInFlight: 1})
	pub.Add(movedRow("a", 1), start)
	pub.Add(testRow("a", 2), start)
	pub.Add(testRow("b", 3), start)

	sent := wantSent(t, s, "src/t/1;left").takeSent()
	if r := mustAck(t, pub, stored(sent[0], 1), start); r != nil || pub.Idle() {
		t.Fatalf("row %v is done after its first message", r)
	}
	if mark := pub.Highest(testStream); mark != (publish.Mark{Seq: 1, MsgID: "src/t/1;left"}) {
		t.Fatalf("the stream's mark is %+v", mark)
	}
	sent = wantSent(t, s, "src/t/1").takeSent()
	if r := mustAck(t, pub, stored(sent[0], 2), start); r == nil || !r.Done || r.Seq != 2 {
		t.Fatalf("row %+v is not done after its own message", r)
	}
	if stats := pub.Stats(); stats.Stored != 1 || stats.Sent != 3 {
		t.Fatalf("%+v", stats)
	}
}

// If either message can never be stored, Remove returns the row and all rows after it.
func TestRowIsRefusedIfEitherOfItsMessagesIs(t *testing.T) {
	const tooLarge = `{"error":{"code":400,"err_code":10054,"description":"message size exceeds maximum allowed"}}`
	for _, firstStored := range []bool{false, true} {
		s := &recorder{}
		pub := New(s, "in", Options{})
		r := movedRow("a", 1)
		pub.Add(r, start)
		pub.Add(testRow("a", 2), start)
		if firstStored {
			mustAck(t, pub, stored(s.takeSent()[0], 1), start)
		}
		refused, err := ack(pub, answer(s.takeSent()[0], tooLarge), start)
		if class, _ := publish.Classify(err); refused != r || class != publish.Poison {
			t.Fatalf("firstStored %t: row %v, %v", firstStored, refused, err)
		}
		if rows := pub.Remove(r); len(rows) != 2 || rows[0] != r || len(s.takeSent()) != 0 {
			t.Errorf("firstStored %t: %d rows were removed", firstStored, len(rows))
		}
	}
}

// An earlier session has stored the first message, but the acknowledgement was lost.
func TestRowContinuesAfterADuplicateFirstMessage(t *testing.T) {
	c := connectWith(t, natstest.Start(t, nil), publish.Hooks{})
	stream := ensure(t, c, publish.StreamConfig{Name: "S"}, "x.*")
	r := movedRow("a", 1)
	r.Stream = stream
	var out outgoing
	stored, err := c.JetStream().PublishMsg(testContext(t), out.fill(r.First, ""))
	if err != nil {
		t.Fatal(err)
	}

	s := &recorder{}
	pub := New(s, "in", Options{})
	pub.Add(r, start)
	_, err = pub.Ack(answer(s.takeSent()[0], `{"stream":"S","seq":1,"duplicate":true}`), start)
	if err == nil {
		t.Fatal("a duplicate on the first attempt is not reported")
	}
	if same, err := stream.VerifyDuplicate(testContext(t), stored.Sequence, &r.Row); !same || err != nil {
		t.Fatalf("same %t, %v", same, err)
	}
	if pub.Confirm(r, stored.Sequence, start) || r.Done {
		t.Fatal("the row is done after its first message")
	}
	wantSent(t, s, "src/t/1")
}

func TestFirstMessageDoesNotCountAsItsRow(t *testing.T) {
	tail := publish.NewTail(testStream, "src", 0, publish.State{First: 1, Last: 9})
	moved := movedRow("a", 5)
	headers := headersOf(message{id: moved.First.ID, aggregate: "a", position: moved.Position})
	tail.Add(&publish.Message{Seq: 9, Header: headers})
	if _, ok := tail.Stored(&moved.Row); ok {
		t.Error("the row counts as stored")
	}
	if seq, ok := tail.Began(&moved.Row); !ok || seq != 9 {
		t.Errorf("its first message is not found: %d, %t", seq, ok)
	}
	for n, want := range map[int]bool{4: true, 5: false} {
		if _, overtaken := tail.Overtaken(moved.Aggregate, testRow("a", n).Position); overtaken != want {
			t.Errorf("row %d is overtaken: %t", n, overtaken)
		}
	}
	if tail.Highest != moved.Position {
		t.Errorf("the highest position is %v", tail.Highest)
	}
}
