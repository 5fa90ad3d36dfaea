package slot

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestHalfOpenConnectionIsDetected freezes the connection to a server whose wal_sender_timeout is off.
func TestHalfOpenConnectionIsDetected(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	proxy, through := testkit.ProxyURL(t, withSetting(t, c, "wal_sender_timeout=0").ReplicationURL)
	c.ReplicationURL = through
	rec := &recorder{confirms: true}
	rec.stream = startStream(t, c)
	rec.stream.clock.limit = 400 * time.Millisecond
	r := launch(t, rec.stream, rec)
	insert(t, c, "one")
	awaitRows(t, rec, 1)
	proxy.Swallow()
	if err := r.wait(t); !errors.Is(err, ErrSilent) || !Transient(err) {
		t.Fatalf("Run: %v", err)
	}
}

func TestIdleServerThatAnswersIsNotSilent(t *testing.T) {
	c := withSetting(t, newSlot(t, testkit.SharedPostgres(t)), "wal_sender_timeout=0")
	rec := &recorder{}
	rec.stream = startStream(t, c)
	rec.stream.clock.limit = 2 * time.Second // the server has half of it to answer, also on a busy machine
	r := launch(t, rec.stream, rec)
	testkit.Eventually(t, patience, func() bool { return r.Progress().Statuses >= 3 }, "status updates are sent")
	insert(t, c, "one")
	awaitRows(t, rec, 1)
	r.stop(t)
}

// stopWhileDecoding returns a stream whose walsender is stopped while it decodes a transaction of which it sends nothing.
func stopWhileDecoding(t *testing.T) (s *Stream, resume func()) {
	t.Helper()
	c := newSlot(t, testkit.Postgres(t))
	testkit.Exec(t, c.URL, `CREATE TABLE noise AS SELECT i FROM generate_series(1, 1000000) i`)
	s = startStream(t, c)
	signal := func(sig syscall.Signal) {
		if err := syscall.Kill(s.PID(), sig); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(func() { _ = syscall.Kill(s.PID(), syscall.SIGCONT) })
	testkit.Eventually(t, patience, func() bool {
		signal(syscall.SIGSTOP)
		if s.busy(t.Context()) {
			return true
		}
		signal(syscall.SIGCONT)
		return false
	}, "the walsender is stopped while it decodes")
	return s, func() { signal(syscall.SIGCONT) }
}

// Traffic in other databases keeps a walsender busy for a moment. That says nothing about its connection.
func TestWalsenderThatIsBusyForAMomentDoesNotProlongASilence(t *testing.T) {
	s, resume := stopWhileDecoding(t)
	now := time.Now()
	s.clock.last, s.clock.asked = now.Add(-silenceLimit), now.Add(-silenceLimit/2)
	if err := s.tickSilence(t.Context(), now); err != nil {
		t.Fatal(err)
	}
	resume()
	var err error
	testkit.Eventually(t, patience, func() bool { return !s.busy(t.Context()) }, "the walsender waits")
	for later := now; err == nil && later.Before(now.Add(time.Second)); later = later.Add(10 * time.Millisecond) {
		err = s.tickSilence(t.Context(), later)
	}
	if !errors.Is(err, ErrSilent) {
		t.Errorf("a second after the limit: %v, want %v", err, ErrSilent)
	}
}

func TestSilenceOfADecodingWalsenderIsTolerated(t *testing.T) {
	s, _ := stopWhileDecoding(t)
	s.clock.limit = 400 * time.Millisecond
	r := launch(t, s, &recorder{})
	// The first status is sent at the start, the second requests an answer, and the third comes only after that was not given in time.
	testkit.Eventually(t, patience, func() bool { return r.Progress().Statuses >= 3 }, "Run continues although the server is silent")
}
