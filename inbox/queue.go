package inbox

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	maxBytes     = 32 << 20 // the size of all events in memory from which no more are added
	maxReleasing = 100      // aggregates with parked events that are released at the same time
	// maxSending replaces maxReleasing for a receiver. That has queues of its own, and needs to see every event that is due: otherwise
	// events that hang would keep all other retries out.
	maxSending = 20_000
)

// streamPlace is a message in a stream. stored distinguishes it from a later message with the same sequence, as in
// a restored stream.
type streamPlace struct {
	seq uint64
	// stored is when the message was stored, in ns since 1970. It is 0 if that is unknown.
	stored int64
}

// lane holds the unfinished events of one aggregate. At most one worker has it.
type lane struct {
	aggregate string
	events    []*Event
	// parked is set if the events are in the table parked.
	parked bool
	// extra is how many events of a parked lane are released together with the first.
	extra int
}

// queue holds the events that were read and are not finished. It hands out lanes, and each aggregate keeps its order.
type queue struct {
	// ready holds the lanes that wait for a worker. It is large enough for every lane.
	ready chan *lane
	// freed signals that there may be room again.
	freed chan struct{}

	// max limits the events in memory.
	max int
	// maxReleasing limits the length of releasing.
	maxReleasing int

	mu    sync.Mutex
	lanes map[string]*lane
	// barriers holds the barrier of each table, by Event.markers.
	barriers map[string]*barrier
	// releasing holds the aggregates whose parked events are being released.
	releasing map[string]bool
	// held holds the lanes that wait while parked events of their aggregate are released.
	held map[string]*lane
	// due lists the aggregates with parked events that wait for room in releasing.
	due []string
	// unsaved holds the events after done, in stream order. The first one is not finished.
	unsaved []*Event
	// done is the last event up to which all are finished.
	done   streamPlace
	count  int
	bytes  int
	paused bool
}

func newQueue(done streamPlace, limit int) *queue {
	return &queue{
		max: limit, maxReleasing: maxReleasing, ready: make(chan *lane, limit+maxSending), freed: make(chan struct{}, 1),
		lanes: map[string]*lane{}, barriers: map[string]*barrier{}, releasing: map[string]bool{}, held: map[string]*lane{}, done: done,
	}
}

// add waits for room and adds an event behind those of its aggregate. Only one goroutine may call it.
func (q *queue) add(ctx context.Context, e *Event) error {
	for !q.tryAdd(e) {
		select {
		case <-q.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// tryAdd adds e unless the queue is paused or full. e's own size is not considered, so an event of any size gets in. It enters its lane
// when the barrier of its table allows.
func (q *queue) tryAdd(e *Event) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.paused || q.full() {
		return false
	}
	q.count++
	q.bytes += e.size
	q.unsaved = append(q.unsaved, e)
	b := q.barriers[e.markers]
	if b == nil {
		b = &barrier{}
		q.barriers[e.markers] = b
	}
	b.waiting = append(b.waiting, e)
	q.admit(b)
	return true
}

// first returns the event that a worker with this lane has to handle.
func (q *queue) first(l *lane) *Event {
	q.mu.Lock()
	defer q.mu.Unlock()
	return l.events[0]
}

func (q *queue) full() bool { return q.count >= q.max || q.bytes >= maxBytes }

// isFull reports whether the events in memory have reached their limit, in number or in bytes. Unlike full, it locks q.mu.
func (q *queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.full()
}

// isClosed reports whether add has to wait.
func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.paused || q.full()
}

// pause stops or resumes adding.
func (q *queue) pause(paused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = paused
	q.signal()
}

func (q *queue) signal() {
	select {
	case q.freed <- struct{}{}:
	default: // it is signalled already
	}
}

// finish removes the first event of a lane, which is applied or parked, and lets the next one follow.
func (q *queue) finish(l *lane) { q.finishFirst(l, 1) }

// finishFirst removes the first n events of a lane, which are applied or parked, and hands the lane back. n may be 0.
func (q *queue) finishFirst(l *lane, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for range n {
		q.remove(l)
	}
	if len(l.events) == 0 {
		delete(q.lanes, l.aggregate)
	} else {
		q.ready <- l
	}
}

// advance removes the first event of a lane, which is applied or parked. The worker keeps the lane.
func (q *queue) advance(l *lane) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(l)
}

// peek returns up to n events of a lane.
func (q *queue) peek(l *lane, n int) []*Event {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(l.events[:min(n, len(l.events))])
}

// another hands out the next lane, or nil if none is ready.
func (q *queue) another() *lane {
	select {
	case l := <-q.ready:
		return l
	default:
		return nil
	}
}

// hold takes a lane back if parked events of its aggregate are being released. Were its events stored behind those, a busy
// aggregate would never leave the table. If it returns true, the caller no longer has the lane, and released makes it ready again.
func (q *queue) hold(l *lane) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.releasing[l.aggregate] {
		q.held[l.aggregate] = l
	}
	return q.releasing[l.aggregate]
}

// remove removes the first event of a lane. The caller holds q.mu. It moves the position up to the first unfinished event, and admits those that
// have waited at the table's barrier. The worker keeps the lane, even if it is empty.
func (q *queue) remove(l *lane) {
	e := l.events[0]
	l.events[0] = nil
	l.events = l.events[1:]
	e.finished = true
	q.count--
	q.bytes -= e.size
	q.keepOnlyPlace(e)
	for len(q.unsaved) > 0 && q.unsaved[0].finished {
		q.done = q.unsaved[0].streamPlace
		q.unsaved[0] = nil
		q.unsaved = q.unsaved[1:]
	}
	b := q.barriers[e.markers]
	b.open--
	q.admit(b)
	if b.open == 0 {
		delete(q.barriers, e.markers)
	}
	q.signal()
}

// position returns the last event up to which every event is finished.
func (q *queue) position() streamPlace {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.done
}

// length returns how many events are not finished.
func (q *queue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// blocks reports whether e keeps events of other aggregates out: memory is full, workers are idle, and e has waited longer than maxBlocking.
func (q *queue) blocks(e *Event, workers int, maxBlocking time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.full() && len(q.lanes) < workers && time.Since(e.read) > maxBlocking
}

// release hands out a lane for the parked events of each aggregate that has none, maxReleasing at a time. due replaces the list of the last
// call.
func (q *queue) release(due ...string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.due = due
	q.releaseDue()
}

func (q *queue) releaseDue() {
	for ; len(q.due) > 0 && len(q.releasing) < q.maxReleasing; q.due = q.due[1:] {
		if aggregate := q.due[0]; !q.releasing[aggregate] {
			q.releasing[aggregate] = true
			q.ready <- &lane{aggregate: aggregate, parked: true}
		}
	}
}

// released takes back a parked lane that release has handed out. With more, it becomes ready again, and otherwise it makes room for the
// next aggregate that is due. A lane that hold has taken becomes ready in both cases.
func (q *queue) released(l *lane, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[l.aggregate]; held != nil {
		delete(q.held, l.aggregate)
		q.ready <- held
	}
	if more {
		q.ready <- l
	} else {
		delete(q.releasing, l.aggregate)
		q.releaseDue()
	}
}

// keepOnlyPlace drops the body of a finished event. It may wait long behind an unfinished one, and no longer counts as bytes.
func (q *queue) keepOnlyPlace(e *Event) {
	i, found := slices.BinarySearchFunc(q.unsaved, e.seq, func(other *Event, seq uint64) int { return cmp.Compare(other.seq, seq) })
	waits := found && i > 0
	if waits && q.unsaved[i] == e {
		q.unsaved[i] = &Event{streamPlace: e.streamPlace, finished: true}
	}
}
