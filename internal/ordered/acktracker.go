package ordered

import (
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Progress is what the next checkpoint may record.
type Progress struct {
	// FinishedRows is the argument for Covered, once the checkpoint is written.
	FinishedRows uint64
	// Position is the outbox position up to which every row is stored or parked; zero if no row is finished yet.
	Position event.Position
	// Marks holds the mark of each stream that belongs to Position, by stream name.
	Marks map[string]publish.Mark
	// Covered holds, for each stream whose mark waits for rows that the slot may send again, the sequence that the mark would have otherwise.
	Covered map[string]uint64
}

// Progress returns how far rows are finished without a gap, and the marks from which a restart has to read the streams.
func (p *Publisher) Progress() Progress {
	marks, covered := p.tracker.marks()
	return Progress{FinishedRows: p.tracker.finished, Position: p.tracker.position, Marks: marks, Covered: covered}
}

// ackTracker numbers rows in the order in which checkpoints cover them, and holds the rows that no written checkpoint covers yet.
// Rows [base, finished) are done, so the next checkpoint can cover them. Row number finished is the oldest that is not done.
type ackTracker struct {
	// ring holds the rows [base, end). Its length is a power of two.
	ring                []trackedRow
	base, finished, end uint64
	// sentEnd is above the number of every row that was sent.
	sentEnd uint64
	// uncovered counts the rows from base on that were sent. A restart would have to read their messages back.
	uncovered int
	// limit is Options.MaxUncovered. It bounds uncovered when the oldest row is to be sent.
	limit int
	// limitOthers is the smaller limit that applies to all other rows: see hasRoom.
	limitOthers int
	// position is the outbox position of the newest finished row.
	position event.Position
	// reached is the highest outbox position that was added or skipped.
	reached event.Position
	streams []*streamAcks
	// maxInFlight is the size with which the window of a stream begins.
	maxInFlight int
}

type trackedRow struct {
	// row is nil once the row is done.
	row *Row
	// resumeMark is nil until a message of the row is sent. A parked row may never be sent.
	resumeMark *resumeMark
	position   event.Position
}

// resumeMark is a message that was acknowledged before some row was first sent, so the row's own message comes after it.
type resumeMark struct {
	acks *streamAcks
	publish.Mark
}

// streamAcks holds what one stream has acknowledged, and what waits for it.
type streamAcks struct {
	destination

	stream *publish.Stream
	// from is the checkpoint's Mark, after which the stream was read when the session began.
	from *resumeMark
	// until is the highest position found in that read, if it is beyond the checkpoint. The slot may send rows up to it again.
	until event.Position
	// latest is given to rows that are sent now. It is then less than markStep sequences behind high.
	latest *resumeMark
	// high is the highest acknowledged stream sequence, and highID is the id of the message there.
	high   uint64
	highID string
}

// markStep is how many stream sequences a new row's resume mark may lag behind, so that rows can share marks instead of allocating.
const markStep = 64

func newAckTracker(maxUncovered, maxInFlight int) ackTracker {
	return ackTracker{ring: make([]trackedRow, 1024), limit: maxUncovered, limitOthers: maxUncovered - maxUncovered/8, maxInFlight: maxInFlight}
}

// open registers the stream of a tail. from and covered are the checkpoint's mark for that stream, and its outbox position.
func (t *ackTracker) open(tail *publish.Tail, from publish.Mark, covered event.Position) {
	b := t.acksOf(tail.Stream)
	last := tail.Mark()
	b.from = &resumeMark{b, from}
	b.latest = &resumeMark{b, last}
	b.high, b.highID = last.Seq, last.MsgID
	if tail.Highest.Compare(covered) > 0 {
		b.until = tail.Highest
	}
}

// acksOf returns the state of a stream, and creates it at the first call.
func (t *ackTracker) acksOf(s *publish.Stream) *streamAcks {
	for _, b := range t.streams {
		if b.stream == s {
			return b
		}
	}
	b := &streamAcks{stream: s}
	b.window.size = t.maxInFlight
	b.pace.maxInFlight = t.maxInFlight
	b.pace.replicated = s.Replicas > 1
	b.from = &resumeMark{acks: b}
	b.latest = b.from
	t.streams = append(t.streams, b)
	return b
}

func (t *ackTracker) at(ord uint64) *trackedRow { return &t.ring[ord&uint64(len(t.ring)-1)] }

// add returns the number of a new row.
func (t *ackTracker) add(r *Row) uint64 {
	e := trackedRow{row: r, position: r.Position}
	if r.OutOfOrder { // a checkpoint covered it when it was parked
		e.position = event.Position{}
	}
	if r.First != nil && r.Begun && !r.OutOfOrder { // an earlier session stored First, and the next session must find it too
		e.resumeMark = t.acksOf(r.Stream).from
	}
	t.push(e)
	return t.end - 1
}

// skip adds a row that an earlier session has stored. It is done, but counts as sent, because a restart must read its message again.
func (t *ackTracker) skip(s *publish.Stream, p event.Position) {
	t.push(trackedRow{resumeMark: t.acksOf(s).from, position: p})
	t.advance()
}

// push gives e the next row number. An entry that has a resume mark already counts as sent.
func (t *ackTracker) push(e trackedRow) {
	if t.end-t.base == uint64(len(t.ring)) {
		t.grow()
	}
	*t.at(t.end) = e
	t.end++
	if e.resumeMark != nil {
		t.countSent(t.end - 1)
	}
	if e.position.Compare(t.reached) > 0 {
		t.reached = e.position
	}
}

func (t *ackTracker) grow() {
	old := *t
	t.ring = make([]trackedRow, 2*len(old.ring))
	for ord := t.base; ord < t.end; ord++ {
		*t.at(ord) = *old.at(ord)
	}
}

// sent records that r is sent for the first time, and after which message the stream will store it.
func (t *ackTracker) sent(r *Row) {
	b := r.acks
	if b.high-b.latest.Seq >= markStep {
		b.latest = &resumeMark{b, b.mark()}
	}
	if e := t.at(r.ord); e.resumeMark == nil {
		e.resumeMark = b.latest
		t.countSent(r.ord)
	}
}

func (t *ackTracker) countSent(ord uint64) {
	t.sentEnd = max(t.sentEnd, ord+1)
	t.uncovered++
}

// acked records that a message of r is stored at a stream sequence. seq is 0 if it is not known. r must have a resume mark.
func (t *ackTracker) acked(r *Row, seq uint64, id string) {
	if b := r.acks; seq > b.high {
		b.high, b.highID = seq, id
	}
	if e := t.at(r.ord); seq > 0 && seq <= e.resumeMark.Seq { // sent by an earlier session, and stored after this one read the tail
		e.resumeMark = r.acks.from
	}
}

func (t *ackTracker) done(r *Row, seq uint64) {
	t.acked(r, seq, r.Msg.ID)
	t.at(r.ord).row = nil
	t.advance()
}

// advance moves finished over the rows that are done, up to the first that is not.
func (t *ackTracker) advance() {
	for t.finished < t.end && t.at(t.finished).row == nil {
		if p := t.at(t.finished).position; !p.IsZero() {
			t.position = p
		}
		t.finished++
	}
}

// oldest returns the oldest row that is not done, which the checkpoint waits for; nil if there is none.
func (t *ackTracker) oldest() *Row {
	if t.finished == t.end {
		return nil
	}
	return t.at(t.finished).row
}

// hasRoom reports whether any row may be sent. The last eighth of the limit is reserved for the oldest row. Without it, a long run
// of rows of one aggregate at the front would need a checkpoint for each row.
func (t *ackTracker) hasRoom() bool { return t.uncovered < t.limitOthers }

// roomFrom returns how many rows, from r on, may be sent together. nil stands for any row but the oldest.
func (t *ackTracker) roomFrom(r *Row) int {
	if r != nil && r == t.oldest() {
		return t.limit - t.uncovered
	}
	return t.limitOthers - t.uncovered
}

// isFarAhead reports whether r is so much newer than the oldest row that older ones should be sent first.
func (t *ackTracker) isFarAhead(r *Row) bool { return r.ord >= t.finished+uint64(t.limitOthers/2) }

// hasRoomForOldest reports whether the oldest row may be sent. If not, a checkpoint is due and makes room, so this cannot deadlock.
func (t *ackTracker) hasRoomForOldest() bool { return t.uncovered < t.limit || t.finished == t.base }

// due reports whether a checkpoint should be written now to make room.
func (t *ackTracker) due() bool {
	coverable := int(t.finished - t.base)
	if coverable >= t.limit/8 { // early enough that sending continues while it is written
		return true
	}
	return coverable > 0 && t.uncovered >= t.limit
}

// cover forgets the rows below a number, because a written checkpoint covers them.
func (t *ackTracker) cover(upto uint64) {
	for upto = min(upto, t.finished); t.base < upto; t.base++ {
		if e := t.at(t.base); e.resumeMark != nil {
			t.uncovered--
		}
		*t.at(t.base) = trackedRow{}
	}
}

func (t *ackTracker) resumeMarkOf(r *Row) publish.Mark { return t.at(r.ord).resumeMark.Mark }

// marks returns each stream's mark: the lowest resume mark of the rows that were sent after the finished ones or, if there are
// none, the newest acknowledged message. While the slot may still send rows again that were stored before this session, the mark
// stays where the session began to read, and covered has the sequence that it would have otherwise.
func (t *ackTracker) marks() (marks map[string]publish.Mark, covered map[string]uint64) {
	marks = make(map[string]publish.Mark, len(t.streams))
	for ord := t.finished; ord < t.sentEnd; ord++ {
		f := t.at(ord).resumeMark
		if f == nil {
			continue
		}
		name := f.acks.stream.Name
		if m, ok := marks[name]; !ok || f.Seq < m.Seq {
			marks[name] = f.Mark
		}
	}
	for _, b := range t.streams {
		name := b.stream.Name
		if _, ok := marks[name]; !ok {
			marks[name] = b.mark()
		}
		if t.reached.Compare(b.until) < 0 {
			if covered == nil {
				covered = map[string]uint64{}
			}
			covered[name] = marks[name].Seq
			marks[name] = b.from.Mark
		}
	}
	return marks, covered
}

func (a *streamAcks) mark() publish.Mark { return publish.Mark{Seq: a.high, MsgID: a.highID} }
