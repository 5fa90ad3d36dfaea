package inbox

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

// publish stores n messages, and returns the sequence of the last.
func (v *servers) publish(t *testing.T, n int) (last uint64) {
	t.Helper()
	for range n {
		ack, err := v.js.Publish(t.Context(), "s.a", nil)
		succeed(t, err)
		last = ack.Sequence
	}
	return last
}

// readOne queues the next message of the stream.
func (s *stepped) readOne(r *reader) error {
	from, err := subscribe(s.js)
	succeed(s.t, err)
	defer from.close()
	_, err = from.pull(s.t.Context(), r.CachedInfo(), true, time.Minute, func(m *nats.Msg) error { return s.enqueue(s.t.Context(), r, m, true) })
	return err
}

func (s *stepped) startReader() *reader {
	r, err := s.resume(s.t.Context(), s.lease.done, s.cfg.Subjects)
	succeed(s.t, err)
	s.reader.Store(r)
	return r
}

// stop saves the position and releases the lease. It checks how many lost messages are on record then.
func (s *stepped) stop(lost int64) {
	s.t.Helper()
	succeed(s.t, s.save(s.t.Context(), s.store, s.queue.position(), s.seen.Load(), true))
	notes, err := s.readNotes(s.t.Context(), s.store)
	succeed(s.t, err)
	if notes[inboxnote.Lost] != lost || notes.Within(inboxnote.LostAt, time.Hour) != (lost > 0) {
		s.t.Errorf("the notes are %v, want %d lost messages", notes, lost)
	}
}

func TestEveryDroppedMessageIsOnRecord(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	for _, subjects := range [][]string{nil, {"s.a"}} {
		cfg := Config{Subjects: subjects, StartSequence: StartAtEnd}
		t.Run(fmt.Sprint("only in memory ", subjects), func(t *testing.T) {
			s := v.activate(t, singly, cfg)
			v.publish(t, 1)
			succeed(t, s.readOne(s.startReader()))
			succeed(t, s.lookAtStream(t.Context()))
			s.stop(0)

			succeed(t, v.stream.Purge(t.Context()))
			v.activate(t, singly, cfg).stop(1)
			v.activate(t, singly, cfg).stop(1)
		})

		t.Run(fmt.Sprint("while reading ", subjects), func(t *testing.T) {
			s := v.activate(t, singly, cfg)
			last := v.publish(t, 3)
			r := s.startReader()
			succeed(t, s.lookAtStream(t.Context()))
			succeed(t, v.stream.Purge(t.Context(), jetstream.WithPurgeSequence(last)))
			succeed(t, s.readOne(r))

			v.publish(t, 4)
			succeed(t, v.stream.Purge(t.Context()))
			succeed(t, s.lookAtStream(t.Context()))
			s.stop(2 + 4)
		})
	}

	for name, c := range map[string]struct {
		change func(*queue)
		lost   int64
	}{
		"without a reader while memory is full":    {func(q *queue) { q.max = 0 }, 3},
		"without a reader while reading is paused": {func(q *queue) { q.pause(true) }, 3},
		"unless the next reader is about to look":  {func(*queue) {}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := v.activate(t, singly, Config{StartSequence: StartAtEnd})
			v.publish(t, 3)
			succeed(t, s.lookAtStream(t.Context())) // before the first reader
			succeed(t, v.stream.DeleteConsumer(t.Context(), s.startReader().CachedInfo().Name))
			c.change(s.queue)
			succeed(t, v.stream.Purge(t.Context()))
			succeed(t, s.lookAtStream(t.Context()))
			s.stop(c.lost)
		})
	}

	t.Run("unless it was deleted within the stream", func(t *testing.T) {
		v.publish(t, 1)
		s := v.activate(t, singly, Config{StartSequence: StartAtEnd})
		succeed(t, v.stream.DeleteMsg(t.Context(), v.publish(t, 2)-1))
		succeed(t, s.readOne(s.startReader()))
		s.stop(0)
	})

	t.Run("unless it is older than a new consumer", func(t *testing.T) {
		v.publish(t, 2)
		s := v.activate(t, singly, Config{})
		succeed(t, v.stream.Purge(t.Context()))
		v.publish(t, 1)
		succeed(t, s.readOne(s.startReader()))
		s.stop(0)
	})

	t.Run("unless it can be read again", func(t *testing.T) {
		s := v.activate(t, singly, Config{StartSequence: StartAtEnd})
		v.publish(t, 2)
		r := s.startReader()
		_, err := r.Next() // This message is lost on its way.
		succeed(t, err)
		if err := s.readOne(r); !errors.Is(err, errGap) || r.last != s.lease.done {
			t.Errorf("the reader is at %v after the error %v", r.last, err)
		}
		s.stop(0)
	})
}

func TestLossesAddUpAndCountOnce(t *testing.T) {
	for name, c := range map[string]struct {
		secondsLater int64
		after, upTo  uint64
		lost, since  int64
	}{
		"the same gap":        {1, 10, 20, 10, 5},
		"an overlapping gap":  {1, 15, 25, 15, 5},
		"a later gap":         {1, 30, 32, 12, 5},
		"a new stream":        {1, 0, 3, 13, 5},
		"a gap the day after": {86400, 30, 32, 2, 9},
	} {
		notes := withLosses(inboxnote.Notes{inboxnote.Now: 100}, []gap{{10, 14, 5e9}, {14, 20, 7e9}})
		notes[inboxnote.Now] = 100 + c.secondsLater
		got := withLosses(notes, []gap{{c.after, c.upTo, 9e9}})
		if got[inboxnote.Lost] != c.lost || got[inboxnote.LostSince] != c.since || got[inboxnote.LostAt] != notes[inboxnote.Now] {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
