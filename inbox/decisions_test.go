package inbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

func TestWhenAnAttemptIsRepeated(t *testing.T) {
	needsOperator := &configError{io.EOF, "hint"}
	for _, c := range []struct {
		name      string
		err       error
		ofHandler bool
		attempt   int
		want      bool
	}{
		{"a success is final", nil, false, 1, false},
		{"a lost connection is tried again", io.EOF, false, 9, true},
		{"the tenth attempt is the last", io.EOF, false, 10, false},
		{"an instance that was taken over stops", errTakenOver, false, 1, false},
		{"a read-only server gets one attempt on a new connection", errReadOnly, false, 1, true},
		{"then the session ends", errReadOnly, false, 2, false},
		{"what needs an operator is not tried again", needsOperator, false, 1, false},
		{"the same error of a handler does not stop the consumer", needsOperator, true, 1, true},
	} {
		if got := worthRepeating(c.err, c.ofHandler, c.attempt); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestWhenAnEventPassesTheBarrier(t *testing.T) {
	for _, c := range []struct {
		name    string
		barrier barrier
		marker  string
		want    bool
	}{
		{"events do not wait for each other", barrier{open: 1}, "", true},
		{"a marker waits for earlier events", barrier{open: 1}, "truncated", false},
		{"a marker passes when they are finished", barrier{}, "truncated", true},
		{"an event waits for an earlier marker", barrier{open: 1, marker: true}, "", false},
		{"an event passes when that is finished", barrier{marker: true}, "", true},
	} {
		if got := c.barrier.lets(&Event{Marker: c.marker}); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestWhenAPartitionHasReachedAMarker(t *testing.T) {
	for _, c := range []struct {
		name string
		at   partition
		want bool
	}{
		{"it is past the marker", partition{Stream: "s", Seq: 6, Stored: 60}, true},
		{"its owner waits there", partition{Stream: "s", Seq: 4, Stored: 40, Marker: 5}, true},
		{"its owner waits at an earlier marker", partition{Stream: "s", Marker: 4}, false},
		{"a sequence from before a restore shows nothing", partition{Stream: "s", Seq: 6, Stored: 10}, false},
		{"another stream shows nothing", partition{Stream: "t", Seq: 6, Stored: 60, Marker: 5}, false},
	} {
		if got := c.at.hasReached("s", streamPlace{seq: 5, stored: 50}); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// countingStore counts the statements, and runs none.
type countingStore struct {
	Store
	statements int
}

func (s *countingStore) begin(context.Context, []any, string, ...any) (transaction, error) {
	s.statements++
	return nil, io.EOF
}

// A former instance may have applied the events up to the stream's end without saving the position, so their ids are still needed.
func TestWhenOldIDsAreRemoved(t *testing.T) {
	for position, want := range map[uint64]int{4: 0, 5: 1} {
		store := &countingStore{}
		c := &Consumer{store: store, log: slog.New(slog.DiscardHandler)}
		c.stats.maxAge.Store(int64(time.Hour))
		s := &session{Consumer: c.UseShortIntervals(), keepIDs: time.Hour, until: 5, queue: newQueue(streamPlace{seq: position}, 1)}
		if err := s.removeIDs(t.Context()); err != nil || store.statements != want {
			t.Errorf("at sequence %d of 5: %d statements, want %d: %v", position, store.statements, want, err)
		}
	}
}

func TestASweepSelectsWhatTheServerWould(t *testing.T) {
	for _, filter := range []string{">", "*", "a", "a.>", "a.*", "a.b", "*.b", "a.*.c", "a.*.>"} {
		for _, subject := range []string{"a", "ab", "a.b", "b.b", "a.c", "a.b.c", "a.b.d", "a.b.c.d"} {
			if got := selects([]string{"other", filter}, subject); got != server.SubjectsCollide(filter, subject) {
				t.Errorf("%s selects %s: %t", filter, subject, got)
			}
		}
	}
}

func TestHowLongIDsAreKept(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct{ keepIDs, maxAge, want time.Duration }{
		{0, 0, 0},
		{time.Hour, 0, 8 * day},
		{30 * day, 0, 30 * day},
		{0, 7 * day, 8 * day},
		{time.Hour, day, 2 * day},
		{30 * day, day, 30 * day},
	} {
		consumer := &Consumer{cfg: Config{KeepIDs: c.keepIDs}, tuning: tuning{leastKeep: 8 * day}}
		if got := consumer.idLifetime(c.maxAge); got != c.want {
			t.Errorf("%+v: ids are kept for %s", c, got)
		}
	}
}

func TestIDsStayWithoutALimitAndWhileAnyEventIsUnfinished(t *testing.T) {
	for name, change := range map[string]func(*session){
		"no limit":       func(s *session) { s.keepIDs = 0 },
		"a lifted limit": func(s *session) { s.stats.maxAge.Store(0) },
		"a queued event": func(s *session) { s.queue.tryAdd(&Event{}) },
		"a slow partition": func(s *session) {
			s.share = &share{}
			s.share.latest.Store(&group{Partitions: []partition{{Seq: 4}, {Seq: 3}}})
		},
	} {
		store := &countingStore{}
		c := &Consumer{store: store, log: slog.New(slog.DiscardHandler)}
		c.stats.maxAge.Store(int64(time.Hour))
		s := &session{Consumer: c.UseShortIntervals(), keepIDs: time.Hour, until: 5, queue: newQueue(streamPlace{seq: 4}, 1)}
		s.seen.Store(5)
		change(s)
		succeed(t, s.removeIDs(t.Context()))
		if store.statements > 0 {
			t.Errorf("ids are removed in spite of %s", name)
		}
	}
}

func TestPausesBetweenAttemptsGrowFromASecondToAnHour(t *testing.T) {
	s := &session{Consumer: &Consumer{cfg: Config{Attempts: 100}, tuning: tuning{pause: time.Second}}}
	for attempts, want := range map[int]any{1: 1e3, 2: 4e3, 3: 16e3, 7: 3600e3, 99: 3600e3, 100: nil, 101: nil} {
		if got := s.retryDelay(attempts); got != want {
			t.Errorf("after %d attempts: %v ms, want %v", attempts, got, want)
		}
	}
}

func TestSweepQueuesOnlyItsSubjectsUpToItsLastMessage(t *testing.T) {
	s := &session{Consumer: &Consumer{cfg: Config{Subjects: []string{"a", "b"}}}, lease: &lease{}, queue: newQueue(streamPlace{}, 10)}
	r := &reader{sweep: newSweep(2, 4)}
	var err error
	for i, subject := range []string{"a", "other", "b"} {
		succeed(t, err)
		m := &nats.Msg{Subject: subject, Sub: &nats.Subscription{}, Reply: fmt.Sprintf("$JS.ACK.S.c.1.%d.%[1]d.1.%d", i+1, 3-i)}
		err = s.enqueue(t.Context(), r, m, false)
	}
	if !errors.Is(err, errSwept) || r.last.seq != 3 || s.queue.length() != 2 {
		t.Errorf("%d events are queued up to %v: %v", s.queue.length(), r.last, err)
	}
}
