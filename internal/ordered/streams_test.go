package ordered

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// severalStreams plays three streams without a duplicate window, and the loop that owns their publisher. So only the marks keep a row from being
// stored twice.
type severalStreams struct {
	*testing.T
	recorder
	dice    *rand.Rand
	streams []*publish.Stream
	// rows holds the source's rows, in order. The publisher gets copies.
	rows    []*Row
	byID    map[string]*Row
	stored  map[*publish.Stream][]*publish.Message
	seqOf   map[*Row]uint64
	pub     *Publisher
	written publish.Checkpoint
}

func newSeveralStreams(t *testing.T, seed uint64, rows int) *severalStreams {
	s := &severalStreams{
		T: t, dice: rand.New(rand.NewPCG(seed, 0)),
		byID: map[string]*Row{}, stored: map[*publish.Stream][]*publish.Message{}, seqOf: map[*Row]uint64{},
	}
	for _, name := range []string{"A", "B", "C"} {
		s.streams = append(s.streams, &publish.Stream{Name: name, DuplicateWindow: time.Hour, AtomicBatches: name != "A", Replicas: 3})
	}
	for n := 1; n <= rows; n++ {
		aggregate := s.dice.IntN(1 + s.dice.IntN(40))
		r := queuedRowFor(s.streams[aggregate%3], strconv.Itoa(aggregate), n)
		s.rows = append(s.rows, r)
		s.byID[r.Msg.ID] = r
	}
	return s
}

func (s *severalStreams) tail(stream *publish.Stream, after publish.Mark) *publish.Tail {
	all := s.stored[stream]
	if after.MsgID != "" && all[after.Seq-1].MsgID() != after.MsgID {
		s.Fatalf("the mark %+v names another message of %s", after, stream.Name)
	}

	tail := publish.NewTail(stream, "src", after.Seq, publish.State{First: 1, Last: uint64(len(all))})
	for _, m := range all[after.Seq:] {
		tail.Add(m)
	}
	return tail
}

// restart begins a session from the checkpoint. It writes checkpoints while the rows arrive again.
func (s *severalStreams) restart() {
	s.pub = New(s, "in", Options{MaxInFlight: 64})
	tails := map[*publish.Stream]*publish.Tail{}
	for _, stream := range s.streams {
		tails[stream] = s.tail(stream, s.written.Streams[stream.Name])
		s.pub.Open(&s.written, tails[stream])
	}

	for i, r := range s.rows[s.written.Position.Index:] {
		if i%500 == 5 {
			s.checkpoint()
		}
		if _, stored := tails[r.Stream].Stored(&r.Row); stored {
			s.pub.Skip(r.Stream, r.Position)
		} else {
			s.pub.Add(&Row{Row: r.Row}, start)
		}
	}
}

// store stores a single message or a batch, and returns its acknowledgement.
func (s *severalStreams) store(batch []nats.Msg) *nats.Msg {
	var r *Row
	for _, m := range batch {
		r = s.byID[m.Header.Get(event.HeaderMsgID)]
		if s.seqOf[r] != 0 {
			s.Fatalf("%s is stored twice in %s", r.Msg.ID, r.Stream.Name)
		}
		s.seqOf[r] = uint64(len(s.stored[r.Stream]) + 1)
		header := headersOf(message{id: r.Msg.ID, position: r.Position})
		s.stored[r.Stream] = append(s.stored[r.Stream], &publish.Message{Seq: s.seqOf[r], Header: header})
	}
	return answer(batch[len(batch)-1], fmt.Sprintf(`{"stream":%q,"seq":%d,"count":%d}`, r.Stream.Name, s.seqOf[r], len(batch)))
}

// roundTrip stores and acknowledges what was sent. If it is lossy, some messages and some answers do not arrive.
func (s *severalStreams) roundTrip(lossy bool) {
	arrives := func() bool { return !lossy || s.dice.IntN(8) > 0 }
	for sent := s.takeSent(); len(sent) > 0; {
		n := 1 + slices.IndexFunc(sent, func(m nats.Msg) bool { return m.Reply != "" })
		batch := sent[:n]
		sent = sent[n:]
		if !arrives() {
			continue
		}
		reply := s.store(batch)
		if arrives() {
			mustAck(s.T, s.pub, reply, start)
		}
	}
}

func (s *severalStreams) reconnect() {
	s.pub.Disconnected(start)
	var tails []*publish.Tail
	for _, stream := range s.streams {
		if after, rows := s.pub.Unresolved(stream); rows > 0 {
			tails = append(tails, s.tail(stream, after))
		}
	}
	s.pub.Resolve(tails, start)
}

func (s *severalStreams) checkpoint() {
	p := s.pub.Progress()
	s.written.Streams = p.Marks
	if !p.Position.IsZero() {
		s.written.Position = p.Position
	}
	s.pub.Covered(p.FinishedRows, start)

	for _, r := range s.rows {
		seq, covered := s.seqOf[r], r.Position.Compare(s.written.Position) <= 0
		if covered && seq == 0 {
			s.Fatalf("the checkpoint covers %s, which is not stored", r.Msg.ID)
		}
		if !covered && seq > 0 && seq <= p.Marks[r.Stream.Name].Seq {
			s.Fatalf("the marks %v hide %s at %d of %s", p.Marks, r.Msg.ID, seq, r.Stream.Name)
		}
	}
}

func TestRowsOfSeveralStreamsAreStoredOnceInOrder(t *testing.T) {
	for seed := range uint64(4) {
		s := newSeveralStreams(t, seed, 2500)
		s.restart()

		for round := 0; !s.pub.Idle(); round++ {
			if round > len(s.rows) {
				t.Fatalf("seed %d: %d rows are never stored", seed, s.pub.Waiting())
			}
			lossy := round%2 == 1
			for range 1 + s.dice.IntN(12) {
				s.roundTrip(lossy)
			}
			s.checkpoint()
			if lossy {
				s.takeSent()
				[]func(){s.reconnect, s.reconnect, s.restart}[s.dice.IntN(3)]()
			}
		}

		last := map[string]uint64{}
		for _, r := range s.rows {
			if s.seqOf[r] <= last[string(r.Aggregate)] {
				t.Fatalf("seed %d: %s is missing or out of order", seed, r.Msg.ID)
			}
			last[string(r.Aggregate)] = s.seqOf[r]
		}
	}
}

func TestEachRefusingStreamIsReported(t *testing.T) {
	for _, refusing := range [][]string{{"A"}, {"B"}, {"A", "C"}} {
		s := &recorder{}
		pub := New(s, "in", Options{})
		for n, name := range []string{"A", "B", "C"} {
			pub.Add(queuedRowFor(&publish.Stream{Name: name}, name, n+1), start)
			sent := s.takeSent()
			if slices.Contains(refusing, name) {
				mustAck(t, pub, answer(sent[0], streamFull), start)
			}
		}

		_, _, probing := pub.Probing()
		if !probing || !pub.Stalled() || !slices.Equal(pub.Refusing(), refusing) {
			t.Errorf("%v refuse: probing is %t, stalled is %t, and %v are named", refusing, probing, pub.Stalled(), pub.Refusing())
		}
		if wait := pub.Next().Sub(start); wait > minBackoff {
			t.Errorf("%v refuse: the next attempt is after %v", refusing, wait)
		}
	}
}
