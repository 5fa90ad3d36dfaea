package ordered

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"pgregory.net/rapid"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// model simulates a source, a stream with a duplicate window, and an unreliable connection between them. It is the Sender of the
// publisher under test, and it acts as the loop that owns the publisher, through any number of sessions.
type model struct {
	t   *rapid.T
	now time.Time

	stream  *publish.Stream
	stored  []message // the stream sequence is index + 1
	batch   []message // of which the end was not sent yet
	recent  map[string]time.Time
	full    bool
	down    bool // no connection
	wire    []sent
	stuck   []sent // in flight when their connection was lost
	answers []*nats.Msg

	verifying []*DuplicateError

	rows    []message // the source: committed rows, in order
	next    int       // index of the first row that this session has not received
	pub     *Publisher
	tail    *publish.Tail
	written publish.Checkpoint

	parked   map[string]bool   // ids of unpublishable rows that are parked
	unparked []*Row            // unpublishable rows of this session that are not parked yet
	waiting  map[string][]*Row // rows that wait behind these, by aggregate

	sessions int
}

type message struct {
	id        string
	aggregate string
	position  event.Position
	poison    poison
	moved     bool // the row has a First
}

// first returns the message that is stored before the row's own.
func (r message) first() message {
	r.id += event.LeftMark
	r.poison = publishable
	return r
}

func (r message) isFirst() bool { return strings.HasSuffix(r.id, event.LeftMark) }

// poison is why a row cannot be published: it is invalid by itself, or the stream refuses it permanently.
type poison int

const (
	publishable poison = iota
	knownPoison
	refusedPoison
)

// sent is a message, or a batch of several, on the way to the stream.
type sent struct {
	messages []message
	reply    string
	at       time.Time
	batch    bool
}

const (
	modelWindow   = time.Minute
	modelLifetime = 20 * time.Second // how long after it was sent a message may still arrive
)

func newModel(t *rapid.T) *model {
	m := &model{t: t, now: time.Unix(1e9, 0), recent: map[string]time.Time{}, parked: map[string]bool{}}
	m.stream = &publish.Stream{Name: "S", Subjects: []string{">"}, DuplicateWindow: modelWindow, AtomicBatches: rapid.IntRange(0, 3).Draw(t, "atomic batches") > 0, Replicas: 3}
	m.startSession()
	return m
}

// kill ends a session and begins the next. The stream still gets some of the messages that were in flight.
func (m *model) kill() {
	m.down = true
	for range rapid.IntRange(0, len(m.wire)).Draw(m.t, "messages that still arrive") {
		m.arrive()
	}
	m.wire, m.stuck, m.batch = nil, nil, nil
	m.startSession()
}

// startSession starts a session as the pipeline does: from the checkpoint, with the tail after its mark.
func (m *model) startSession() {
	m.sessions++
	m.pub = New(m, fmt.Sprintf("inbox%d", m.sessions), Options{
		MaxInFlight:  rapid.IntRange(1, 12).Draw(m.t, "max in flight"),
		MaxUncovered: rapid.IntRange(2, 24).Draw(m.t, "max uncovered"),
	})
	m.down, m.answers, m.next, m.verifying = false, nil, 0, nil
	m.unparked, m.waiting = nil, map[string][]*Row{}
	from := m.written.Streams["S"]
	m.checkMark(from)
	m.tail = m.readTail(from.Seq)
	m.pub.Open(&m.written, m.tail)
	if rapid.Bool().Draw(m.t, "gathers") {
		m.pub.tracker.acksOf(m.stream).pace = pace{gathers: true, replicated: true, backlogUntil: m.now.Add(1000 * time.Hour)}
	}
}

func (m *model) readTail(after uint64) *publish.Tail {
	t := publish.NewTail(m.stream, "src", after, publish.State{First: 1, Last: uint64(len(m.stored))})
	for seq := after + 1; seq <= t.Last; seq++ {
		t.Add(&publish.Message{Seq: seq, Header: headersOf(m.stored[seq-1])})
	}
	return t
}

func headersOf(r message) nats.Header {
	return nats.Header{
		event.HeaderMsgID:         {r.id},
		event.HeaderID:            {strings.TrimSuffix(strings.TrimPrefix(r.id, "src/t/"), event.LeftMark)},
		event.HeaderAggregateType: {"a"},
		event.HeaderAggregateID:   {r.aggregate},
		event.HeaderPosition:      {"src/" + r.position.String()},
	}
}

func (m *model) commit() {
	n := len(m.rows) + 1
	m.rows = append(m.rows, message{
		id:        fmt.Sprintf("src/t/%d", n),
		aggregate: rapid.SampledFrom([]string{"hot", "hot", "hot", "hot", "hot", "b", "c", "d"}).Draw(m.t, "aggregate"),
		position:  event.Position{Timeline: 1, Commit: 100, Index: uint32(n)},
		poison:    rapid.SampledFrom([]poison{publishable, publishable, publishable, publishable, publishable, publishable, knownPoison, refusedPoison}).Draw(m.t, "poison"),
		moved:     rapid.IntRange(0, 3).Draw(m.t, "moved") == 0,
	})
}

// receive processes the next row. The row is skipped if the checkpoint covers it or the stream holds it. Otherwise it is parked,
// waits behind such a row, or goes to the publisher.
func (m *model) receive() {
	if m.next == len(m.rows) {
		return
	}
	in := m.rows[m.next]
	m.next++
	r := &Row{Row: publish.Row{
		Stream: m.stream, Position: in.position, Size: 1,
		Aggregate: event.AggregateKey(nil, "t", []byte("a"), []byte(in.aggregate)),
	}}
	r.Msg, r.Bulk = messageOfModel(in), rapid.IntRange(0, 4).Draw(m.t, "bulk") == 0
	if in.moved {
		first := messageOfModel(in.first())
		r.First = &first
	}
	if in.position.Compare(m.written.Position) <= 0 {
		return
	}
	if _, ok := m.tail.Stored(&r.Row); ok {
		m.pub.Skip(m.stream, in.position)
		return
	}
	_, r.Begun = m.tail.Began(&r.Row)
	switch {
	case m.parked[in.id] || in.poison == knownPoison:
		m.pub.Reserve(r)
		m.addUnparked(r, in.aggregate)
	case m.waits(in.aggregate):
		m.pub.Reserve(r)
		m.waiting[in.aggregate] = append(m.waiting[in.aggregate], r)
	default:
		m.pub.Add(r, m.now)
	}
}

func messageOfModel(in message) event.Message {
	out := event.Message{ID: in.id, Subject: "x"}
	for name, values := range headersOf(in) {
		out.Headers = append(out.Headers, event.Header{Name: name, Value: values[0]})
	}
	return out
}

func (m *model) addUnparked(r *Row, aggregate string) {
	m.unparked = append(m.unparked, r)
	if !m.waits(aggregate) {
		m.waiting[aggregate] = []*Row{}
	}
}

// waits reports whether an aggregate has an unpublishable row that is not parked yet, so that its later rows wait.
func (m *model) waits(aggregate string) bool { return m.waiting[aggregate] != nil }

// refused removes a row that the stream has refused permanently, and the rows behind it, from the publisher.
func (m *model) refused(r *Row) {
	in := m.rowOf(r)
	rows := m.pub.Remove(r)
	m.addUnparked(r, in.aggregate)
	m.waiting[in.aggregate] = append(rows[1:], m.waiting[in.aggregate]...) // they are older than those that wait already
}

func (m *model) rowOf(r *Row) message {
	for _, in := range m.rows {
		if in.id == r.Msg.ID {
			return in
		}
	}
	m.t.Fatalf("%s is not in the source", r.Msg.ID)
	return message{}
}

// park parks the oldest unpublishable row. If its aggregate has no other, the rows that waited are sent.
func (m *model) park() {
	if len(m.unparked) == 0 {
		return
	}
	r := m.unparked[0]
	m.unparked = m.unparked[1:]
	in := m.rowOf(r)
	m.parked[in.id] = true
	m.pub.MarkDone(r)
	for _, other := range m.unparked {
		if m.rowOf(other).aggregate == in.aggregate {
			return
		}
	}
	rows := m.waiting[in.aggregate]
	delete(m.waiting, in.aggregate)
	for _, behind := range rows {
		m.pub.Enqueue(behind, m.now)
	}
}

func (m *model) PublishMsg(msg *nats.Msg) error {
	id := msg.Header.Get(event.HeaderMsgID)
	var row message
	for _, r := range m.rows {
		switch id {
		case r.id:
			row = r
		case r.first().id:
			row = r.first()
		}
	}
	for _, w := range m.wire {
		for _, other := range w.messages {
			if other.aggregate == row.aggregate && other.id != id && w.at.Add(modelLifetime).After(m.now) && m.inFlight(w.reply) {
				m.t.Fatalf("%s is sent while %s of the same aggregate is in flight", id, other.id)
			}
		}
	}
	if m.down {
		return nats.ErrReconnectBufExceeded
	}
	if msg.Header.Get(publish.HeaderBatchID) == "" {
		m.wire = append(m.wire, sent{[]message{row}, msg.Reply, m.now, false})
		return nil
	}
	if m.batch = append(m.batch, row); msg.Header.Get(publish.HeaderBatchSequence) != strconv.Itoa(len(m.batch)) {
		m.t.Fatalf("message %d of a batch has the sequence %s", len(m.batch), msg.Header.Get(publish.HeaderBatchSequence))
	}
	if msg.Header.Get(publish.HeaderBatchCommit) != "" {
		m.wire = append(m.wire, sent{m.batch, msg.Reply, m.now, true})
		m.batch = nil
	}
	return nil
}

func (m *model) inFlight(reply string) bool {
	a := m.pub.inFlight.find(reply)
	return a != nil && a.row != nil
}

// arrive delivers the oldest message in flight. The stream stores or refuses it, and the answer arrives or is lost.
func (m *model) arrive() {
	m.expire()
	if len(m.wire) == 0 {
		return
	}
	w := m.wire[0]
	m.wire = m.wire[1:]
	m.deliver(w)
}

func (m *model) deliver(w sent) {
	answer := m.answerTo(w)
	if rapid.IntRange(0, 9).Draw(m.t, "answer lost") > 0 && !m.down {
		answer.Subject = w.reply
		m.answers = append(m.answers, answer)
	}
}

func refusal(code, errCode int) *nats.Msg {
	return &nats.Msg{Data: fmt.Appendf(nil, `{"error":{"code":%d,"err_code":%d,"description":"refused"}}`, code, errCode)}
}

func (m *model) answerTo(w sent) *nats.Msg {
	for _, in := range w.messages {
		if in.poison == refusedPoison {
			return refusal(400, 10054)
		}
		if at, ok := m.recent[in.id]; ok && m.now.Sub(at) < modelWindow {
			if len(w.messages) > 1 {
				return refusal(400, 10201)
			}
			return ackMsg(m.seqOf(in.id), true)
		}
	}
	if m.full {
		return refusal(503, 10077)
	}
	if rapid.IntRange(0, 14).Draw(m.t, "no leader") == 0 {
		return &nats.Msg{Header: nats.Header{"Status": {"503"}}}
	}
	for _, in := range w.messages {
		m.stored = append(m.stored, in)
		m.recent[in.id] = m.now
	}
	if w.batch {
		return &nats.Msg{Data: fmt.Appendf(nil, `{"stream":"S","seq":%d,"batch":"b","count":%d}`, len(m.stored), len(w.messages))}
	}
	return ackMsg(uint64(len(m.stored)), false)
}

func (m *model) seqOf(id string) uint64 {
	for i, r := range m.stored {
		if r.id == id {
			return uint64(i + 1)
		}
	}
	return 0
}

func ackMsg(seq uint64, duplicate bool) *nats.Msg {
	data, err := json.Marshal(map[string]any{"stream": "S", "seq": seq, "duplicate": duplicate})
	if err != nil {
		panic(err)
	}
	return &nats.Msg{Data: data}
}

// acknowledge delivers one of the answers, in any order.
func (m *model) acknowledge() {
	if len(m.answers) == 0 {
		return
	}
	i := rapid.IntRange(0, len(m.answers)-1).Draw(m.t, "answer")
	a := m.answers[i]
	m.answers = append(m.answers[:i], m.answers[i+1:]...)
	rows, err := m.pub.Ack(a, m.now)
	if dup := (*DuplicateError)(nil); errors.As(err, &dup) {
		m.verifying = append(m.verifying, dup)
		return
	} else if class, _ := publish.Classify(err); err != nil && class == publish.Poison {
		m.refused(rows[0])
		return
	} else if err != nil {
		m.t.Fatalf("acknowledge: %v", err)
	}
	for _, row := range rows {
		if row.Done && m.seqOf(row.Msg.ID) != row.Seq {
			m.t.Fatalf("%s is done at sequence %d, and stored at %d", row.Msg.ID, row.Seq, m.seqOf(row.Msg.ID))
		}
	}
}

// verified confirms a duplicate, as the pipeline does after it has compared the row with the stored message.
func (m *model) verified() {
	if len(m.verifying) == 0 {
		return
	}
	dup := m.verifying[0]
	m.verifying = m.verifying[1:]
	m.pub.Confirm(dup.Row, dup.Seq, m.now)
}

func (m *model) disconnect() {
	m.down, m.answers = true, nil
	m.stuck, m.wire, m.batch = append(m.stuck, m.wire...), nil, nil
	m.pub.Disconnected(m.now)
}

// arriveLate delivers any one of the messages that were in flight when their connection was lost.
func (m *model) arriveLate() {
	m.expire()
	if len(m.stuck) == 0 {
		return
	}
	i := rapid.IntRange(0, len(m.stuck)-1).Draw(m.t, "stuck message")
	w := m.stuck[i]
	m.stuck = append(m.stuck[:i], m.stuck[i+1:]...)
	m.answerTo(w)
}

// outage disconnects for longer than the duplicate window.
func (m *model) outage() {
	m.disconnect()
	m.now = m.now.Add(2 * modelWindow)
	m.expire()
}

// reconcile reconnects if necessary, and resolves unknown outcomes.
func (m *model) reconcile() {
	m.down = false
	if _, yes := m.pub.Uncertain(); !yes {
		return
	}
	m.checkMark(m.pub.Highest(m.stream))
	after, _ := m.pub.Unresolved(m.stream)
	for _, r := range m.pub.Resolve([]*publish.Tail{m.readTail(after.Seq)}, m.now) {
		if !r.Done || m.seqOf(r.Msg.ID) == 0 {
			m.t.Fatalf("%s is resolved, but not stored", r.Msg.ID)
		}
	}
}

func (m *model) checkMark(mark publish.Mark) {
	if mark.MsgID != "" && m.stored[mark.Seq-1].id != mark.MsgID {
		m.t.Fatalf("mark %+v names %s", mark, m.stored[mark.Seq-1].id)
	}
}

func (m *model) elapse(most time.Duration) {
	m.now = m.now.Add(time.Duration(rapid.Int64Range(0, int64(most)).Draw(m.t, "elapsed")))
	if err := m.pub.Tick(m.now); err != nil {
		m.t.Fatalf("tick: %v", err)
	}
}

// expire drops messages that have been in flight for longer than modelLifetime.
func (m *model) expire() {
	late := func(w sent) bool { return m.now.Sub(w.at) > modelLifetime }
	m.wire = slices.DeleteFunc(m.wire, late)
	m.stuck = slices.DeleteFunc(m.stuck, late)
}

func (m *model) checkpoint() {
	p := m.pub.Progress()
	if p.Position.Compare(m.written.Position) > 0 {
		m.written.Position = p.Position
	}
	m.written.Streams = p.Marks
	m.pub.Covered(p.FinishedRows, m.now)
	for _, r := range m.rows {
		seq := m.seqOf(r.id)
		if r.position.Compare(m.written.Position) <= 0 && seq == 0 && !m.parked[r.id] {
			m.t.Fatalf("checkpoint covers %s, which is not stored", r.id)
		}
		for _, seq := range []uint64{seq, m.seqOf(r.first().id)} {
			if r.position.Compare(m.written.Position) > 0 && seq > 0 && seq <= p.Marks["S"].Seq {
				m.t.Fatalf("checkpoint at %v, sequence %d hides %s at %d", m.written.Position, p.Marks["S"].Seq, r.id, seq)
			}
		}
	}
}

// check verifies what must hold at any time: nothing is stored twice, each aggregate is in order, and the limits are respected.
func (m *model) check() {
	last := map[string]message{}
	for _, r := range m.stored {
		before := last[r.aggregate]
		second := r.moved && !r.isFirst()
		if second != (before.id == r.first().id) || !second && r.position.Compare(before.position) <= 0 {
			m.t.Fatalf("%s of %s is stored out of order or twice, after %s", r.id, r.aggregate, before.id)
		}
		last[r.aggregate] = r
	}
	rows, _ := m.pub.InFlight()
	if rows > m.pub.opts.MaxInFlight {
		m.t.Fatalf("%d rows in flight", rows)
	}
	if m.pub.tracker.uncovered > m.pub.opts.MaxUncovered+1+m.tail.Count {
		m.t.Fatalf("%d rows sent beyond the checkpoint", m.pub.tracker.uncovered)
	}
}

// finish makes room in the stream and continues until every row is stored or parked. It fails if that does not happen.
func (m *model) finish() {
	m.full = false
	for range 100 * (len(m.rows) + 10) {
		if m.next == len(m.rows) && m.pub.Idle() && len(m.unparked) == 0 {
			m.checkpoint()
			m.check()
			stored := 0
			for _, r := range m.stored {
				if !r.isFirst() {
					stored++
				}
			}
			if stored+len(m.parked) != len(m.rows) {
				m.t.Fatalf("%d of %d rows stored, %d parked", stored, len(m.rows), len(m.parked))
			}
			return
		}
		m.receive()
		m.park()
		m.reconcile()
		m.arrive()
		m.acknowledge()
		m.verified()
		if m.pub.CheckpointDue() {
			m.checkpoint()
		}
		m.now = m.now.Add(100 * time.Millisecond)
		if err := m.pub.Tick(m.now); err != nil {
			m.t.Fatalf("tick: %v", err)
		}
	}
	m.t.Fatalf("timed out: %d of %d rows stored, %d waiting, due %v", len(m.stored), len(m.rows), m.pub.Waiting(), m.pub.CheckpointDue())
}
