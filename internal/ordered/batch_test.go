package ordered

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/publish"
)

// batchPublisher is a publisher for a stream that accepts atomic batches. The test plays the server: it reads what was sent, and answers.
type batchPublisher struct {
	t *testing.T
	recorder
	*Publisher
	stream *publish.Stream
	now    time.Time
	seq    int   // the last stream sequence
	left   int   // messages until err, if it is set
	err    error // returned once instead of sending a message
}

func newBatchPublisher(t *testing.T, o Options) *batchPublisher {
	b := &batchPublisher{t: t, now: start}
	s := *testStream
	s.AtomicBatches, s.Replicas = true, 3
	b.stream = &s
	b.Publisher = New(b, "in", o)
	b.Open(nil, b.tail(0, 0))
	return b
}

func (b *batchPublisher) PublishMsg(m *nats.Msg) error {
	if b.left--; b.err != nil && b.left == 0 {
		return b.err
	}
	return b.recorder.PublishMsg(m)
}

func (b *batchPublisher) row(aggregate string, n int) *Row {
	r := testRow(aggregate, n)
	r.Stream = b.stream
	return r
}

func (b *batchPublisher) add(aggregate string, from, to int) {
	for n := from; n <= to; n++ {
		b.Add(b.row(aggregate, n), b.now)
	}
}

// ackAll stores everything that was sent, and acknowledges it. It returns the ids.
func (b *batchPublisher) ackAll() (ids []string) {
	b.t.Helper()
	for _, m := range b.takeSent() {
		b.seq++
		ids = append(ids, m.Header.Get("Nats-Msg-Id"))
		if m.Reply == "" {
			continue
		}
		reply := stored(m, b.seq)
		if a := b.inFlight.find(m.Reply); a != nil && a.row != nil && a.row.batch != nil {
			reply = answer(m, fmt.Sprintf(`{"stream":"S","seq":%d,"batch":"b","count":%d}`, b.seq, len(a.row.batch)))
		}
		if _, err := b.Ack(reply, b.now); err != nil {
			b.t.Fatal(err)
		}
	}
	return ids
}

// startBatch adds rows 1 to last of one aggregate, and stores the first. The others are then sent as a batch.
func (b *batchPublisher) startBatch(last int) (batch []nats.Msg) {
	b.t.Helper()
	b.add("hot", 1, last)
	sent := b.takeSent()
	wantIDs(b.t, sent, 1)
	b.seq = 1
	mustAck(b.t, b.Publisher, stored(sent[0], 1), b.now)
	return b.takeSent()
}

// tail returns what the stream holds after a stream sequence, if it has stored the rows of hot in their order.
func (b *batchPublisher) tail(after, last int) *publish.Tail {
	t := publish.NewTail(b.stream, "src", uint64(after), publish.State{First: 1, Last: uint64(last)})
	for n := after + 1; n <= last; n++ {
		t.Add(&publish.Message{Seq: uint64(n), Header: headersOf(message{id: fmt.Sprintf("src/t/%d", n), aggregate: "hot", position: testRow("hot", n).Position})})
	}
	return t
}

func (b *batchPublisher) wantNothingSent(why string) {
	b.t.Helper()
	if sent := b.takeSent(); len(sent) > 0 {
		b.t.Fatalf("%s and %d other messages were sent again: %s", sent[0].Header.Get("Nats-Msg-Id"), len(sent)-1, why)
	}
}

// The server stores nothing of a batch without its end. So all of its rows are sent again, one by one.
func TestInterruptedBatchIsSentAgain(t *testing.T) {
	for _, err := range []error{nats.ErrMaxPayload, nats.ErrReconnectBufExceeded} {
		b := newBatchPublisher(t, Options{})
		b.left, b.err = 50, err
		const rows = 200
		sent := b.startBatch(rows)
		if len(sent) < 48 {
			t.Fatalf("%d messages of the batch were sent", len(sent))
		}
		if _, unknown := b.Uncertain(); unknown {
			b.Resolve([]*publish.Tail{b.tail(0, 1)}, b.now)
			sent = append(sent, b.takeSent()...)
		}
		sent = sent[48:]
		for n := 2; n <= rows; n++ {
			wantIDs(t, sent, n)
			mustAck(t, b.Publisher, stored(sent[0], n), b.now)
			sent = b.takeSent()
		}
		if !b.Idle() {
			t.Errorf("%v: some rows are not stored", err)
		}
	}
}

// The checkpoint waits for a row of the only aggregate, and later rows have used up MaxUncovered.
func TestOldestAggregateContinuesWhenMaxUncoveredIsReached(t *testing.T) {
	b := newBatchPublisher(t, Options{MaxInFlight: 8, MaxUncovered: 160})
	b.add("hot", 1, 50)
	for n := 100; n < 245; n++ { // an earlier session has stored them
		b.Skip(b.stream, b.row("x", n).Position)
	}
	for step := 0; step < 1000 && !b.Idle(); step++ {
		b.ackAll()
		if b.CheckpointDue() || step%50 == 0 {
			b.Covered(b.Progress().FinishedRows, b.now)
		}
	}
	if !b.Idle() {
		t.Fatalf("stuck: %d rows waiting, %d of %d uncovered", b.Waiting(), b.tracker.uncovered, b.tracker.limit)
	}
}

func TestLoneEventDoesNotWaitForABusyAggregate(t *testing.T) {
	for name, o := range map[string]Options{"default": {}, "small window": {MaxInFlight: 500}, "few bytes": {MaxInFlightBytes: 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			b := newBatchPublisher(t, o)
			last := 0
			more := func(aggregate string, rows int) {
				for range rows {
					last++
					r := b.row(aggregate, last)
					r.Size = 10_000
					b.Add(r, b.now)
				}
			}
			more("hot", 20_000)
			for range 5 {
				b.ackAll()
			}
			more("lone", 1)
			id := b.row("lone", last).Msg.ID
			for trips := 0; ; trips++ {
				if trips > 2 {
					t.Fatalf("the lone event waited for %d round trips; %d rows are stored", trips, b.seq)
				}
				more("hot", 200)
				for _, sent := range b.ackAll() {
					if sent == id {
						return
					}
				}
				b.Covered(b.Progress().FinishedRows, b.now)
			}
		})
	}
}

// If batches ran far ahead of the oldest row, MaxUncovered would leave no room for others until a checkpoint covers them.
func TestLoneEventsDoNotWaitForSeveralBusyAggregates(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	last := 0
	for ; last < 40_000; last++ {
		b.add(fmt.Sprint("hot", last%8), last+1, last+1)
	}
	for range 20 {
		last++
		b.add(fmt.Sprint("lone", last), last, last)
		id := b.row("", last).Msg.ID
		for trips := 1; ; trips++ {
			if trips > 10 {
				t.Fatalf("%s waited for %d round trips", id, trips)
			}
			finished, due := b.Progress().FinishedRows, b.CheckpointDue()
			if slices.Contains(b.ackAll(), id) {
				break
			}
			if due {
				b.Covered(finished, b.now)
			}
		}
	}
}

func TestBatchRespectsMaxInFlightBytes(t *testing.T) {
	b := newBatchPublisher(t, Options{MaxInFlightBytes: 1000})
	b.startBatch(200)
	if _, bytes := b.InFlight(); bytes > 1000 {
		t.Fatalf("%d bytes in flight, at most 1000 allowed", bytes)
	}
}

// A server before 2.12 stores the messages one by one, and may refuse some. It answers only the last.
func TestPartlyStoredBatchIsNotCountedAsStored(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	sent := b.startBatch(10)
	rows, err := b.Ack(stored(sent[len(sent)-1], 3), b.now) // 9 messages were sent, and the stream went from 1 to 3
	if err != nil || len(rows) > 0 {
		t.Fatalf("%d rows count as stored, although the stream has only 2 of 9; %v", len(rows), err)
	}
	if _, unknown := b.Uncertain(); !unknown {
		t.Fatal("the stream is not read to find out which rows it has")
	}
	b.Resolve([]*publish.Tail{b.tail(0, 3)}, b.now)
	for n := 4; n <= 10; n++ {
		sent := b.takeSent()
		wantIDs(t, sent, n)
		mustAck(t, b.Publisher, stored(sent[0], n), b.now)
	}
}

// The batch of an earlier session may be stored late.
func TestStreamIsReadBeforeRowsOfARefusedBatchAreResent(t *testing.T) {
	for name, refusal := range map[string]string{
		"in process": `{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"}}`,
		"duplicate":  `{"error":{"code":400,"err_code":10201,"description":"atomic publish batch contains duplicate message id"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBatchPublisher(t, Options{})
			sent := b.startBatch(10)
			b.now = b.now.Add(time.Second)
			if _, err := b.Ack(answer(sent[len(sent)-1], refusal), b.now); err != nil {
				t.Fatal(err)
			}
			for range 1000 { // no leader for three minutes; the connection stays
				b.now = b.now.Add(200 * time.Millisecond)
				if err := b.Tick(b.now); err != nil {
					t.Fatal(err)
				}
				for _, m := range b.takeSent() {
					if _, err := b.Ack(&nats.Msg{Subject: m.Reply, Header: nats.Header{"Status": {"503"}}}, b.now); err != nil {
						t.Fatal(err)
					}
				}
			}
			if _, unknown := b.Uncertain(); !unknown {
				t.Fatal("the stream is not read before rows that it reported as duplicates are sent again after three minutes")
			}
		})
	}
}

// The connection is lost while a batch is in flight, and the server stores the batch a moment after the tail was read. While its first row is
// sent again, the connection is lost for longer than the duplicate window.
func TestLateStoredBatchIsNotResent(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	b.startBatch(11)
	b.Disconnected(b.now)
	b.Resolve([]*publish.Tail{b.tail(0, 1)}, b.now)
	wantIDs(t, b.takeSent(), 2)
	b.Disconnected(b.now)
	b.now = b.now.Add(10 * time.Minute)
	after, _ := b.Unresolved(b.stream)
	b.Resolve([]*publish.Tail{b.tail(int(after.Seq), 11)}, b.now)
	b.wantNothingSent("they were stored 10 minutes ago")
	if !b.Idle() {
		t.Fatal("some rows are not stored")
	}
}

// The same, and the first row is answered as a duplicate. That is verified in the background, before or after the tail is read.
func TestLateStoredBatchIsNotResentWhileADuplicateIsVerified(t *testing.T) {
	for _, first := range []string{"verified", "tail"} {
		t.Run(first, func(t *testing.T) {
			b := newBatchPublisher(t, Options{})
			b.startBatch(11)
			b.Disconnected(b.now)
			b.Resolve([]*publish.Tail{b.tail(0, 1)}, b.now)
			again := b.takeSent()
			wantIDs(t, again, 2)
			_, err := b.Ack(answer(again[0], `{"stream":"S","seq":2,"duplicate":true}`), b.now)
			var dup *DuplicateError
			if !errors.As(err, &dup) {
				t.Fatal(err)
			}
			b.add("other", 12, 12) // the mark moves on
			other := b.takeSent()
			wantIDs(t, other, 12)
			mustAck(t, b.Publisher, stored(other[0], 12), b.now)

			b.Disconnected(b.now)
			b.now = b.now.Add(10 * time.Minute)
			after, _ := b.Unresolved(b.stream)
			tails := []*publish.Tail{b.tail(int(after.Seq), 11)}
			if first == "verified" {
				b.Confirm(dup.Row, dup.Seq, b.now)
				b.Resolve(tails, b.now)
			} else {
				b.Resolve(tails, b.now)
				b.Confirm(dup.Row, dup.Seq, b.now)
			}
			b.wantNothingSent("they were stored 10 minutes ago")
		})
	}
}

// A row is published late, when later rows of its aggregate are stored already. The connection is lost before the stream gets it. The stream
// removes messages.
func TestInterruptedLateRowIsNotLost(t *testing.T) {
	b := newBatchPublisher(t, Options{})
	b.stream.MaxMsgsPerSubject = 1000
	b.add("hot", 2, 2)
	b.ackAll()
	late := b.row("hot", 1)
	late.OutOfOrder = true
	b.Add(late, b.now)
	wantIDs(t, b.takeSent(), 1)
	b.Disconnected(b.now)
	after, _ := b.Unresolved(b.stream)
	tail := publish.NewTail(b.stream, "src", after.Seq, publish.State{First: 1, Last: 1})
	tail.Add(&publish.Message{Seq: 1, Header: headersOf(message{id: "src/t/2", aggregate: "hot", position: testRow("hot", 2).Position})})
	if done := b.Resolve([]*publish.Tail{tail}, b.now); len(done) > 0 {
		t.Fatalf("%s counts as stored, but is not", done[0].Msg.ID)
	}
	wantIDs(t, b.takeSent(), 1)
}

func TestBatchesOfSeveralBusyAggregatesAreFull(t *testing.T) {
	const rows, aggregates = 40_000, 10
	b := newBatchPublisher(t, Options{})
	for n := 1; n <= rows; n++ {
		b.add(fmt.Sprint("hot", n%aggregates), n, n)
	}
	for trips := 0; trips < rows && !b.Idle(); trips++ {
		b.ackAll()
		b.Covered(b.Progress().FinishedRows, b.now)
	}
	if s := b.Stats(); s.Stored != rows || s.Batches == 0 || s.Batches > rows/maxBatch*3/2 {
		t.Fatalf("%d of %d rows were stored, in %d batches", s.Stored, rows, s.Batches)
	}
}

func TestRefusedBatchStopsOnlyTheAggregateOfItsBadRow(t *testing.T) {
	b := newBatchPublisher(t, Options{MaxInFlight: 20})
	for n := 1; n <= 20; n++ { // they fill the window, so that the others become ready together
		b.add(fmt.Sprint("lone", n), n, n)
	}
	b.add("bad", 21, 26)
	b.add("good", 27, 32)
	b.Disconnected(b.now)
	b.ackAll()
	b.uncertain = ""
	b.pump(b.now)
	batch := b.takeSent()
	wantIDs(t, batch, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30)
	const tooLarge = `{"error":{"code":400,"err_code":10054,"description":"message size exceeds maximum allowed"}}`
	if rows, err := b.Ack(answer(batch[9], tooLarge), b.now); len(rows) > 0 || err != nil {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	b.Resolve([]*publish.Tail{b.tail(20, 20)}, b.now)
	var kept []nats.Msg
	for sent := b.takeSent(); len(sent) > 0; sent = append(sent[1:], b.takeSent()...) {
		if sent[0].Header.Get("Nats-Msg-Id") != b.row("bad", 22).Msg.ID {
			kept = append(kept, sent[0])
			mustAck(t, b.Publisher, stored(sent[0], 20+len(kept)), b.now)
		} else if rows, err := b.Ack(answer(sent[0], tooLarge), b.now); err == nil || len(b.Remove(rows[0])) != 5 {
			t.Fatalf("the bad row and those behind it are not returned: %v", err)
		}
	}
	wantIDs(t, kept, 21, 27, 28, 29, 30, 31, 32)
}

func TestOnlyAnAnswerForAllOfItsRowsCompletesABatch(t *testing.T) {
	for reply, want := range map[string]int{
		`{"stream":"S","seq":10,"count":9}`:                            9,
		`{"stream":"S","seq":10,"count":9,"unknown":1}`:                9,
		`{"stream":"S","seq":10,"count":8}`:                            0,
		`{"stream":"T","seq":10,"count":9}`:                            0,
		`{"stream":"S","seq":10,"count":9,"domain":"far"}`:             0,
		`{"stream":"S","seq":10,"count":9,"domain":"far","unknown":1}`: 0,
		`{"stream":"S","seq":10,"count":9,"error":{"code":503}}`:       0,
	} {
		b := newBatchPublisher(t, Options{})
		sent := b.startBatch(10)
		if rows, _ := b.Ack(answer(sent[8], reply), b.now); len(rows) != want {
			t.Errorf("%s completes %d rows", reply, len(rows))
		}
	}
}
