package inbox

import (
	"testing"
	"time"
)

func TestSessionBeginsBeforeEveryUnfinishedMessage(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	v.publish(t, 3)
	s := v.activate(t, singly, Config{StartSequence: 3, KeepIDs: time.Hour})
	own, second := s.lease.stream, s.lease.done
	if s.keepIDs != 72*time.Hour {
		t.Errorf("ids are kept for %s, want max_age and a day", s.keepIDs)
	}

	for name, c := range map[string]struct {
		saved lease
		want  uint64
	}{
		"the same stream":            {lease{stream: own, done: second}, 2},
		"another stream":             {lease{stream: "former", done: streamPlace{seq: 2}, seen: 3}, 0},
		"a position beyond its end":  {lease{stream: own, done: streamPlace{seq: 4}, seen: 4}, 0},
		"a restore on another clock": {lease{stream: own, done: streamPlace{2, second.stored + 30e9}, seen: 3}, 0},
		"an old backup":              {lease{stream: own, done: streamPlace{9, second.stored + 3600e9}, seen: 9}, 3},
	} {
		s.lease = &c.saved
		succeed(t, s.open(t.Context()))
		at := s.queue.position()
		if at.seq != c.want || s.seen.Load() != c.want || (at.stored > 0) != (c.want > 0) {
			t.Errorf("%s: it begins after %v and has seen %d, want %d", name, at, s.seen.Load(), c.want)
		}
	}

	// The message before the first one of a stream has no time.
	succeed(t, v.stream.DeleteMsg(t.Context(), 1))
	s.lease = &lease{stream: "former"}
	succeed(t, s.open(t.Context()))
	if at := s.queue.position(); at != (streamPlace{seq: 1}) {
		t.Errorf("in another stream without its first message, it begins after %v", at)
	}
}
