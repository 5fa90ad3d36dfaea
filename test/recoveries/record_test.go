package recoveries_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// foreignSubject is the subject of messages that are not the bridge's.
const foreignSubject = "outbox.other.x"

// record is what the test knows by itself. It lies outside both servers, so no incident changes it. It has every message that was ever
// stored, because only the test removes messages, and it reads the stream before. Only the test's goroutine uses it.
type record struct {
	rows      []*row // by number, from 1
	messages  []*message
	backedUp  int       // rows in the backup of PostgreSQL
	recovered int       // rows that were committed when the recovery ended
	planned   bool      // recover has printed a plan
	restored  bool      // PostgreSQL was restored
	readTo    uint64    // the last stream sequence that was read
	struckAt  time.Time // when the first incident happened
	// secondName is another source.name that the test has configured, or "".
	secondName string
}

// row is a row that was committed to an outbox.
type row struct {
	number    int
	outbox    outbox
	id        string
	aggregate string
	nature    nature
	deleted   bool // a job of the application has deleted it
	undone    bool // a restore of PostgreSQL has taken it back
	kept      bool // it was in its table when the recovery began, or has been written to it since
	parked    bool // it was parked before the incidents

	messages []*message
}

func (r *row) String() string {
	return fmt.Sprintf("row %d (%s, id %s of %s)", r.number, r.nature, r.id, r.outbox.name)
}

// message is one occasion on which the stream has stored something. A restore can bring it back, which is no second occasion.
type message struct {
	sequence  uint64
	storedAt  time.Time
	id        string
	row       *row            // nil for a change
	late      string          // Tidegate-Late
	change    *mirror.Message // of the published table; nil for an event
	resent    bool            // see isResent
	held      bool            // the stream had it when it was last read
	old       bool            // a bridge has recorded it as published, and has stopped in order, before the incidents
	consumed  bool            // the work queue's consumer has acknowledged it
	destroyed bool            // an incident has removed it before its time
	// unrecorded means that an incident has left no trace of it: it is gone, and neither the checkpoint nor the slot had passed it.
	unrecorded bool
}

func (s *system) markBackup() { s.backedUp = len(s.rows) }

func (s *system) markRestore() {
	s.restored = true
	for _, r := range s.rows[s.backedUp:] {
		r.undone = true
	}
}

// markKept notes which rows are in their tables.
func (s *system) markKept() {
	s.asApplication(func() {
		for _, r := range s.app.rows {
			r.kept = false
		}
		for _, o := range s.outboxes() {
			for _, number := range testkit.Column[int](s, s.URL, "SELECT "+o.number()+" FROM "+o.name) {
				s.app.rows[number-1].kept = true
			}
		}
	})
}

// observe reads the messages that are new. It needs no consumer, so it works on a work queue too.
func (s *system) observe() {
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return
	}
	s.must(err)
	s.collect() // after the stream's state, so that each of its messages has its row
	state := stream.CachedInfo().State
	for sequence := max(state.FirstSeq, s.readTo+1); sequence <= state.LastSeq; sequence++ {
		stored, err := stream.GetMsg(s.Context(), sequence)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		s.must(err)
		if stored.Subject != foreignSubject {
			m := s.note(stored)
			m.held, m.destroyed = true, false
		}
	}
	s.readTo = state.LastSeq
}

// observeAll reads the whole stream, after messages were removed.
func (s *system) observeAll() {
	for _, m := range s.messages {
		m.held = false
	}
	s.readTo = 0
	s.observe()
}

// note returns the record of a stored message, and adds one if it is new.
func (s *system) note(stored *jetstream.RawStreamMsg) *message {
	for _, m := range s.messages {
		if m.sequence == stored.Sequence && m.storedAt.Equal(stored.Time) {
			return m
		}
	}
	m := &message{sequence: stored.Sequence, storedAt: stored.Time, id: stored.Header.Get("Nats-Msg-Id"), late: stored.Header.Get("Tidegate-Late")}
	m.resent = s.isResent(m)
	s.messages = append(s.messages, m)
	s.tell("  stored %d: %s %s %s", m.sequence, m.id, m.late, stored.Data)
	if s.table && strings.HasPrefix(m.id, env.Source+"/"+piers+"/") {
		m.change = mirror.Parse(s, stored.Sequence, stored.Subject, stored.Header, stored.Data)
		return m
	}
	var payload struct{ N int }
	if err := json.Unmarshal(stored.Data, &payload); err != nil || payload.N < 1 || payload.N > len(s.rows) {
		s.Fatalf("message %s is of no committed row: %s", m.id, stored.Data)
	}
	r := s.rows[payload.N-1]
	id, _, _ := strings.Cut(m.id, "@")
	ofRow := "/" + r.outbox.name + "/" + r.id
	underSecondName := s.secondName != "" && id == s.secondName+ofRow
	if id != env.Source+ofRow && !underSecondName {
		s.Errorf("message %s has the payload of %s", m.id, r)
	}
	m.row, r.messages = r, append(r.messages, m)
	return m
}

// isResent reports whether a new message is a repeat that no plan could announce, and that the guarantees name: before the first plan, a
// bridge sends in the ordinary way what the stream no longer has, because NATS has lost the message, or PostgreSQL the mark.
func (s *system) isResent(m *message) bool {
	copies := slices.DeleteFunc(slices.Clone(s.messages), func(c *message) bool { return c.id != m.id })
	return !s.planned && m.late == "" && len(copies) > 0 && !slices.ContainsFunc(copies, func(c *message) bool {
		return c.held || !c.destroyed && (!s.mode.Polls() || !s.restored)
	})
}

// observeDestruction reads the stream after an incident that removes messages before their time.
func (s *system) observeDestruction() {
	held := slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return !m.held })
	s.observeAll()
	for _, m := range held {
		m.destroyed = !m.held && !m.consumed
	}
}

// markUnrecorded is called after an incident. No plan can announce that the slot or a replay sends such messages again.
func (s *system) markUnrecorded() {
	if s.mode.Polls() || !s.hasKey(checkpoints, env.Source) {
		return
	}
	saved, err := env.NewParking(s, s.URL, s.NATS).Operator().ReadCheckpoint(s.Context(), env.Source)
	s.must(err)
	const slotIsAhead = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE confirmed_flush_lsn > $1::text::pg_lsn AND wal_status <> 'lost')"
	if testkit.Value[bool](s, s.URL, slotIsAhead, saved.Confirmable.String()) {
		return
	}
	for _, m := range s.messages {
		m.unrecorded = m.unrecorded || (m.destroyed || m.sequence > s.readTo) && m.sequence > saved.Streams[env.Stream].Seq
	}
}

// observeExpiry reads the stream after its limits have removed everything. They would have removed the destroyed messages too.
func (s *system) observeExpiry() {
	s.observeAll()
	for _, m := range s.messages {
		m.destroyed = false
	}
}

// consume lets the work queue's consumer take all messages but two.
func (s *system) consume() {
	if !s.workQueue {
		return
	}
	s.observe()
	held := slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return !m.held })
	worker, err := s.JS.Consumer(s.Context(), env.Stream, consumer)
	s.must(err)
	for _, m := range held[:len(held)-2] {
		delivered, err := worker.Next()
		s.must(err)
		if id := delivered.Headers().Get("Nats-Msg-Id"); id != m.id {
			s.Fatalf("the consumer gets %s, want %s", id, m.id)
		}
		s.must(delivered.DoubleAck(s.Context()))
		m.consumed = true
	}
	testkit.Eventually(s, timeout, func() bool {
		s.observeAll()
		return !slices.ContainsFunc(held, func(m *message) bool { return m.consumed && m.held })
	}, "the queue removes the consumed messages")
	s.tell("consumed %d messages", len(held)-2)
}

// parkedNow returns a function that reports whether a row is parked.
func (s *system) parkedNow() func(*row) bool {
	if s.parkIn == 0 {
		return func(*row) bool { return false }
	}
	parked := map[[2]string]bool{}
	for _, p := range env.Parked(s, s.Admin, env.Source) {
		if p.State.Unresolved() {
			parked[[2]string{p.Table, p.ID}] = true
		}
	}
	return func(r *row) bool { return r.nature == unpublishable && parked[[2]string{r.outbox.name, r.id}] }
}

// awaitPublished waits until every row that is committed now is stored or parked.
func (s *system) awaitPublished() {
	s.collect()
	committed := s.rows
	testkit.Eventually(s, timeout, func() bool {
		s.observe()
		isParked := s.parkedNow()
		for _, r := range committed {
			if r.parked = isParked(r); len(r.messages) == 0 && !r.parked && r.nature != skipped {
				return false
			}
		}
		return s.tableDiffers(func(*message) bool { return true }) == ""
	}, "every row is published")
}
