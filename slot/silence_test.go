package slot

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestHalfOpenConnectionIsDetected freezes the connection to a server whose wal_sender_timeout is off.
func TestHalfOpenConnectionIsDetected(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	proxy, through := testkit.ProxyURL(t, withSetting(t, c, "wal_sender_timeout=0").ReplicationURL)
	c.ReplicationURL = through
	rec := &recorder{confirms: true}
	rec.stream = startStream(t, c)
	r := launch(t, rec.stream, afterCommit{rec, func() {
		proxy.Swallow()
		rec.stream.clock.limit = 400 * time.Millisecond // only now, because a slow server may take longer for the row
	}})
	insert(t, c, "one")
	awaitRows(t, rec, 1)
	if err := r.wait(t); !errors.Is(err, ErrSilent) || !Transient(err) {
		t.Fatalf("Run: %v", err)
	}
}

// afterCommit is a recorder that calls a function, in the goroutine of Run, when a transaction with rows has arrived.
type afterCommit struct {
	*recorder
	do func()
}

func (a afterCommit) Handle(m *decoder.Message, lsn decoder.LSN) error {
	if m.Kind == decoder.KindCommit && len(a.got()) > 0 {
		a.do()
	}
	return a.recorder.Handle(m, lsn)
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

// stopWhileDecoding returns a stream whose walsender waits for a lock while it decodes a transaction. That transaction sends no message.
func stopWhileDecoding(t *testing.T) (s *Stream, resume func()) {
	t.Helper()
	c := newSlot(t, testkit.Postgres(t))
	testkit.Exec(t, c.URL, `CREATE TABLE noise (i int)`)
	s = startStream(t, c)
	holder := testkit.Connect(t, c.URL)
	exec := func(sql string) {
		if _, err := holder.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	exec(`BEGIN; LOCK pg_publication_rel`) // where the walsender looks up whether a table is published
	testkit.Exec(t, c.URL, `INSERT INTO noise VALUES (1)`)
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, c.URL, `SELECT EXISTS (SELECT FROM pg_locks WHERE pid = $1 AND NOT granted)`, s.PID())
	}, "the walsender waits for the lock")
	return s, func() { exec(`ROLLBACK`) }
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
