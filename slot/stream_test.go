package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOnlyCommittedRowsArrive(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	rec := &recorder{confirms: true}
	r := startSession(t, c, rec)
	testkit.Exec(t, c.URL, `BEGIN; INSERT INTO outbox (payload) VALUES ('never'); ROLLBACK`)
	testkit.Exec(t, c.URL, `BEGIN; INSERT INTO outbox (payload) VALUES ('one');
		SAVEPOINT a; INSERT INTO outbox (payload) VALUES ('undone'); ROLLBACK TO a;
		SAVEPOINT b; INSERT INTO outbox (payload) VALUES ('two'); RELEASE b; COMMIT`)
	insert(t, c, "three")
	wantRows(t, awaitRows(t, rec, 3), "one", "two", "three")
	r.stop(t)
}

// PostgreSQL 18 sends Stream Abort for such a transaction, although the session has not asked for streaming.
func TestLargeRollbackWithASavepointIsPassedOver(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	database := testkit.Value[string](t, c.URL, "SELECT quote_ident(current_database())")
	testkit.Exec(t, c.URL, "CREATE TABLE other (n int); ALTER DATABASE "+database+" SET logical_decoding_work_mem = '64kB'")
	insert(t, c, "before")
	testkit.Exec(t, c.URL, `BEGIN; INSERT INTO other SELECT generate_series(1, 300);
		SAVEPOINT s; INSERT INTO other SELECT generate_series(1, 100); INSERT INTO outbox (payload) VALUES ('never'); RELEASE s;
		INSERT INTO other SELECT generate_series(1, 3000); ROLLBACK`)
	insert(t, c, "after")
	rec := &recorder{}
	r := startSession(t, c, rec)
	wantRows(t, awaitRows(t, rec, 2), "before", "after")
	r.stop(t)
}

func TestRowsWrittenBeforeTheSessionArrive(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	insert(t, c, "one", "two")
	rec := &recorder{}
	r := startSession(t, c, rec)
	wantRows(t, awaitRows(t, rec, 2), "one", "two")
	r.stop(t)
}

func TestLogicalMessagesArrive(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newSlot(t, pg)
	rec := &recorder{}
	r := startSession(t, c, rec)
	testkit.Exec(t, c.URL, `SELECT pg_logical_emit_message(true, 'tidegate', 'beat')`)
	insert(t, c, "after")
	awaitRows(t, rec, 1)
	want := "[tidegate=beat]"
	if serverVersion(t, pg) == 13 { // its pgoutput does not send logical messages
		want = "[]"
	}
	if got := fmt.Sprint(rec.messages); got != want {
		t.Fatalf("messages %s, want %s", got, want)
	}
	r.stop(t)
}

func TestCleanRestartRepeatsNoRow(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	var all []string
	for i := range 3 {
		rec := &recorder{confirms: true}
		r := startSession(t, c, rec)
		insert(t, c, fmt.Sprint("a", i), fmt.Sprint("b", i))
		all = append(all, awaitCommits(t, rec, 2)...)
		r.stop(t)
	}
	wantRows(t, all, "a0", "b0", "a1", "b1", "a2", "b2")
}

func TestKilledSessionLosesNothing(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	rec := &recorder{}
	r := startSession(t, c, rec)
	insert(t, c, "one", "two")
	awaitRows(t, rec, 2)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	if err := r.wait(t); !Transient(err) {
		t.Fatalf("Run: %v", err)
	}
	insert(t, c, "three")
	if err := WaitFree(t.Context(), c, nil); err != nil {
		t.Fatal(err)
	}
	rec = &recorder{confirms: true}
	r = startSession(t, c, rec)
	wantRows(t, awaitRows(t, rec, 3), "one", "two", "three")
	r.stop(t)
}

func TestStatusUpdatesAloneConfirmNothing(t *testing.T) {
	c := withSetting(t, newSlot(t, testkit.SharedPostgres(t)), "wal_sender_timeout=1s")
	before := confirmedFlush(t, c)
	rec := &recorder{}
	r := startSession(t, c, rec)
	insert(t, c, "one")
	awaitRows(t, rec, 1)
	sent := r.Progress().Statuses
	testkit.Eventually(t, patience, func() bool { return r.Progress().Statuses >= sent+3 }, "status updates are sent")
	r.stop(t)
	if after := confirmedFlush(t, c); after != before {
		t.Fatalf("confirmed %s, was %s", after, before)
	}
}

func TestConfirmReachesTheServerSoon(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	rec := &recorder{confirms: true}
	r := startSession(t, c, rec)
	insert(t, c, "one")
	end := lsnOf(t, c, currentLSN)
	testkit.Eventually(t, 3*time.Second, func() bool { return confirmedFlush(t, c) >= end }, "%s is confirmed long before the next status is due", end)
	r.stop(t)
}

func TestIdleSlotAdvancesWithWritesToOtherDatabases(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newSlot(t, pg)
	r := startSession(t, c, &recorder{confirms: true})
	other := pg.PlainDatabase(t)
	testkit.Exec(t, other, `CREATE TABLE noise AS SELECT i, repeat('x', 500) FROM generate_series(1, 40000) i`)
	end := lsnOf(t, c, currentLSN)
	testkit.Eventually(t, patience, func() bool { return confirmedFlush(t, c) >= end }, "%s is confirmed", end)
	r.stop(t)
}

// TestSessionSurvivesAFullHandler pauses for longer than wal_sender_timeout, with more data pending than the socket buffers hold.
func TestSessionSurvivesAFullHandler(t *testing.T) {
	testkit.RealClock(t, "wal_sender_timeout")
	c := withSetting(t, newSlot(t, testkit.SharedPostgres(t)), "wal_sender_timeout=2s")
	before := confirmedFlush(t, c)
	rec := &recorder{confirms: true}
	rec.full.Store(true)
	r := startSession(t, c, rec)
	testkit.Exec(t, c.URL, `INSERT INTO outbox (payload) SELECT repeat('x', 1000) FROM generate_series(1, 20000)`)
	began := time.Now()
	testkit.Eventually(t, patience, func() bool { return time.Since(began) > 5*time.Second && r.Progress().Statuses >= 5 }, "status updates are sent")
	if len(rec.got()) != 0 || confirmedFlush(t, c) != before {
		t.Fatalf("%d rows were handed to a full handler", len(rec.got()))
	}
	rec.full.Store(false)
	r.Wake()
	awaitRows(t, rec, 20000)
	if r.PID() != testkit.Value[int](t, c.URL, `SELECT active_pid FROM pg_replication_slots WHERE slot_name = $1`, c.Slot) {
		t.Fatal("another walsender has the slot")
	}
	r.stop(t)
}

// A paused session must notice soon that the server has ended it, because another session may hold the slot by then.
func TestTerminationIsDetectedWhileTheHandlerIsFull(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	rec := &recorder{}
	rec.full.Store(true)
	r := startSession(t, c, rec)
	insert(t, c, "one")
	sent := r.Progress().Statuses
	testkit.Eventually(t, patience, func() bool { return r.Progress().Statuses > sent }, "Run has started")
	began := time.Now()
	testkit.Exec(t, c.URL, `SELECT pg_terminate_backend($1)`, r.PID())
	if err := r.wait(t); !Transient(err) || time.Since(began) > statusInterval/2 {
		t.Fatalf("after %s: %v", time.Since(began), err)
	}
}

func TestConfirmBeyondTheServersWALEndsTheSession(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	before := confirmedFlush(t, c)
	r := startSession(t, c, &recorder{})
	r.Confirm(0xFF << 32)
	if err := r.wait(t); err == nil || Transient(err) || !strings.Contains(err.Error(), "FF/0") {
		t.Fatalf("Run: %v", err)
	}
	r.Close()
	if after := confirmedFlush(t, c); after != before {
		t.Fatalf("confirmed %s, was %s", after, before)
	}
}

func TestHandlerErrorEndsRun(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	insert(t, c, "one")
	poison := errors.New("poison")
	r := launch(t, startStream(t, c), failingHandler{&recorder{}, poison})
	if err := r.wait(t); !errors.Is(err, poison) {
		t.Fatalf("Run: %v", err)
	}
}

type failingHandler struct {
	*recorder
	err error
}

func (r failingHandler) Handle(*decoder.Message, decoder.LSN) error { return r.err }

func TestRunReturnsAtOnceWhenItsContextEnds(t *testing.T) {
	for _, full := range []bool{false, true} {
		c := newSlot(t, testkit.SharedPostgres(t))
		rec := &recorder{}
		rec.full.Store(full)
		r := startSession(t, c, rec)
		sent := r.Progress().Statuses
		testkit.Eventually(t, patience, func() bool { return r.Progress().Statuses > sent }, "Run has started")
		began := time.Now()
		r.cancel()
		err := r.wait(t)
		if took := time.Since(began); took > testkit.Patience(time.Second) || !errors.Is(err, context.Canceled) {
			t.Errorf("full %v: %v after %s", full, err, took)
		} else {
			t.Logf("full %v: after %s", full, took)
		}
	}
}

func TestTerminatedWalsenderIsTransient(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	r := startSession(t, c, &recorder{})
	testkit.Exec(t, c.URL, `SELECT pg_terminate_backend($1)`, r.PID())
	if err := r.wait(t); !Transient(err) {
		t.Fatalf("Run: %v", err)
	}
}

func TestPublicationDroppedWhileStreamingIsDrift(t *testing.T) {
	c := newSlot(t, testkit.SharedPostgres(t))
	r := startSession(t, c, &recorder{})
	testkit.Exec(t, c.URL, `DROP PUBLICATION tidegate`)
	insert(t, c, "one")
	err := r.wait(t)
	var drift *DriftError
	if !errors.As(err, &drift) || !strings.Contains(Explain(err), "created after the slot") {
		t.Fatalf("Run: %v", err)
	}
}

func TestTimelineHistoryIsReadAfterAPromotion(t *testing.T) {
	pg := testkit.Postgres(t)
	c := newSlot(t, pg)
	s := connect(t, c)
	h, err := s.History(t.Context())
	if err != nil || s.System().Timeline != 1 || h.At(s.System().WALEnd) != 1 {
		t.Fatalf("timeline %d, %v", s.System().Timeline, err)
	}
	s.Close()
	promote(t, pg, c)
	s = connect(t, c)
	h, err = s.History(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	at, ok := h.Switch(1)
	if s.System().Timeline != 2 || !ok || h.At(at-1) != 1 || h.At(at) != 2 {
		t.Fatalf("timeline %d, switch at %s, %v", s.System().Timeline, at, ok)
	}
	if _, err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}
