package inbox

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSending(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	for name, test := range map[string]func(*testing.T, *stepped){
		"an outage uses up no attempt":                outageUsesUpNoAttempt,
		"an event waits for a request without a row":  eventWaitsForARequestWithoutARow,
		"a discarded event is not sent":               discardedEventIsNotSent,
		"an event under way is not discarded":         eventUnderWayIsNotDiscarded,
		"an abandoned request stays unfinished":       abandonedRequestStaysUnfinished,
		"a replaced instance records nothing":         replacedInstanceRecordsNothing,
		"an expired lease starts no request":          expiredLeaseStartsNoRequest,
		"a wait is recorded without keeping its lock": waitIsRecorded,
		"a full table is reported":                    fullTableIsReported,
		"a renewed lease lets a request start":        renewedLeaseStartsTheRequest,
		"a slow aggregate moves to the table":         slowAggregateLeavesMemory,
		"an event without a turn waits in the table":  eventWithoutATurnIsSetAside,
		"a brief refusal parks nothing":               briefRefusalParksNothing,
		"a refusal leaves a failed event failed":      refusalKeepsTheError,
		"a stop ends the repeats":                     stopEndsTheRepeats,
		"a stop sends no parked event":                stopSendsNoParkedEvent,
	} {
		t.Run(name, func(t *testing.T) {
			s := v.activate(t, byRequest, Config{})
			test(t, s)
			if s.app.turns != 0 {
				t.Errorf("%d turns keep their place in the window", s.app.turns)
			}
		})
	}
}

func outageUsesUpNoAttempt(t *testing.T, s *stepped) {
	s.app.outcomes = []receiver.Outcome{receiver.Later, receiver.Refused, receiver.Aside}
	s.add("ta1", "ta2")
	succeed(t, s.finishLanes())
	s.wantApplied()
	s.wantRows("parked", "count(*) = 2 AND count(error) = 0 AND sum(attempts) = 0")
	s.process()
	s.wantApplied("ta1", "ta2")

	// Refused events that fill the memory move to the table.
	s.queue.max = 2
	s.sender.waitedAt.Store(new(time.Now().Add(time.Hour)))
	s.app.waiting = receiver.Wait{Cause: receiver.Refusing}
	s.app.outcomes = []receiver.Outcome{receiver.Refused}
	s.process("ta3", "tb4")
	s.wantApplied("ta1", "ta2", "tb4", "ta3")
}

func eventWaitsForARequestWithoutARow(t *testing.T, s *stepped) {
	for _, pair := range [][2]string{{"ta1", "ta2"}, {"t!3", "tb4"}} {
		s.parkDue(pair[0])
		s.app.onSend = func() {
			testkit.Exec(t, s.url, "DELETE FROM tidegate_inbox.parked")
			s.add(pair[1])
			succeed(t, s.finishLanes())
		}
		s.process()
	}
	s.wantApplied("ta1", "ta2", "t!3", "tb4")
}

func (s *stepped) firstParkedID() int64 {
	return testkit.Value[int64](s.t, s.url, "SELECT min(id) FROM tidegate_inbox.parked WHERE consumer = $1", s.cfg.Name)
}

func discardedEventIsNotSent(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.app.onAwait = func() {
		s.add("ta2")
		succeed(t, s.finishLanes())
		_, err := s.Discard(t.Context(), s.firstParkedID())
		succeed(t, err)
	}
	s.process()
	s.wantApplied("ta2")
}

func eventUnderWayIsNotDiscarded(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.update("reader SET beat = now() + interval '30 min'") // so that it counts as running on a slow machine
	s.app.onSend = func() {
		_, err := s.Retry(t.Context())
		succeed(t, err)
		// Discard itself would wait for this request.
		testkit.Exec(t, s.url, discardSQL, s.cfg.Name, idList([]int64{s.firstParkedID()}))
		s.wantRows("parked", "count(*) = 1")
	}
	s.process()
	s.wantApplied("ta1")
}

func abandonedRequestStaysUnfinished(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.sender.handling, s.app.onSend = context.WithCancel(t.Context())
	s.app.outcomes = []receiver.Outcome{receiver.Failed}
	if err := s.finishLanes(); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}

	succeed(t, newSender(s.session, t.Context(), t.Context()).unmarkParked())
	s.wantRows("parked", "attempts = 1 AND retry_at BETWEEN parked_at AND now()")
}

func replacedInstanceRecordsNothing(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.add("tb2")
	for range 2 {
		s.update("active SET holder = '" + s.lease.holder + "'")
		s.app.onSend = func() { s.update("active SET holder = gen_random_uuid()") }
		if err := s.finishLanes(); !errors.Is(err, errTakenOver) || s.queue.position().seq != 1 {
			t.Errorf("the position is %v after the error %v", s.queue.position(), err)
		}
	}
	s.wantRows("parked", "count(*) = 1")
	s.wantRows("processed", "count(*) = 1")
}

func expiredLeaseStartsNoRequest(t *testing.T, s *stepped) {
	s.sender.renewed(t.Context(), s.store, time.Now().Add(-s.expiry))
	s.sender.starting, s.app.onAwait = context.WithCancel(t.Context())
	s.add("ta1")
	if err := s.finishLanes(); !errors.Is(err, context.Canceled) || s.queue.length() != 1 {
		t.Errorf("%d events are unfinished after the error %v", s.queue.length(), err)
	}
	s.wantApplied()
}

func renewedLeaseStartsTheRequest(t *testing.T, s *stepped) {
	s.beat = time.Millisecond
	s.sender.renewed(t.Context(), s.store, time.Now().Add(-s.expiry))
	s.app.onAwait = func() {
		s.app.onAwait = func() { s.sender.renewed(t.Context(), s.store, time.Now()) } // during the second wait for a turn
	}
	s.process("ta1")
	s.wantApplied("ta1")
}

func eventWithoutATurnIsSetAside(t *testing.T, s *stepped) {
	s.app.aside = true
	s.add("ta1")
	for range 2 { // from memory, and then from the table
		succeed(t, s.finishLanes())
		s.wantRows("parked", "count(*) = 1 AND count(error) = 0 AND sum(attempts) = 0")
		succeed(t, s.heartbeat(t.Context(), s.store))
	}
	s.wantApplied()

	s.app.aside = false
	s.process()
	s.wantApplied("ta1")
}

func briefRefusalParksNothing(t *testing.T, s *stepped) {
	recently := time.Now().Add(time.Hour) // also on a slow machine
	s.sender.waitedAt.Store(&recently)
	refuseOnce := func(name string, since time.Time) {
		s.app.waiting = receiver.Wait{Cause: receiver.Refusing, Since: since}
		s.app.outcomes = []receiver.Outcome{receiver.Refused}
		s.add(name)
		succeed(t, s.finishLanes())
		s.wantRows("parked", "count(*) = 0")
	}

	refuseOnce("ta1", time.Time{}) // for long, but memory has room
	s.queue.max = 1
	refuseOnce("ta2", recently)
	s.wantApplied("ta1", "ta2")
}

func refusalKeepsTheError(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.app.outcomes = []receiver.Outcome{receiver.Refused}
	succeed(t, s.finishLanes())
	s.wantRows("parked", "error = 'it fails' AND attempts = 1")
}

func stopEndsTheRepeats(t *testing.T, s *stepped) {
	s.sender.starting, s.app.onSend = context.WithCancel(t.Context())
	s.app.outcomes = []receiver.Outcome{receiver.Later}
	s.app.after = time.Hour
	s.add("ta1")
	if err := s.finishLanes(); !errors.Is(err, context.Canceled) || s.queue.length() != 1 {
		t.Errorf("%d events are unfinished after the error %v", s.queue.length(), err)
	}
	s.wantApplied()
}

func stopSendsNoParkedEvent(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	s.sender.starting = stopped(t)
	if err := s.finishLanes(); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	s.wantApplied()
	s.wantRows("parked", "retry_at <= now()")
}

func waitIsRecorded(t *testing.T, s *stepped) {
	testkit.Exec(t, s.url, `CREATE FUNCTION limited() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			ASSERT current_setting('idle_in_transaction_session_timeout') <> '0';
			RETURN NULL;
		END $$;
		CREATE CONSTRAINT TRIGGER limited AFTER UPDATE OF waits_for ON tidegate_inbox.reader
			INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION limited()`)

	s.app.unable = true
	for _, cause := range []string{receiver.Unreachable, receiver.Unhealthy} {
		s.app.waiting = receiver.Wait{Cause: cause, Reason: "no\x00"}
		s.process()
		s.wantRows("reader", "waits_for->>'cause' = '"+cause+"' AND waits_for ? 'at' AND beat > now() + interval '23 hours'")
	}

	s.app.unable = false
	s.app.waiting = receiver.Wait{}
	s.process()
	s.wantRows("reader", "waits_for IS NULL AND beat <= now()")
}

func fullTableIsReported(t *testing.T, s *stepped) {
	s.cfg.MaxParked = 2
	s.app.failing["ta1"] = true
	s.process("ta1", "ta2")
	if !s.app.full || !s.queue.isClosed() || s.Stats().Problem != "too many parked events" {
		t.Errorf("full: %t, %+v", s.app.full, s.Stats())
	}

	_, err := s.Discard(t.Context(), s.firstParkedID())
	succeed(t, err)
	s.process()
	if s.app.full || s.queue.isClosed() {
		t.Error("reading does not continue")
	}
}

func TestEveryCallerGetsTheResultOfAStatementWithItsItem(t *testing.T) {
	shared := sharedStatement[int, []int]{run: func(items []int) ([]int, error) {
		read := slices.Clone(items)
		runtime.Gosched()
		return read, io.EOF
	}}
	var callers sync.WaitGroup
	for item := range 200 {
		callers.Go(func() {
			got, err := shared.do(item)
			if !slices.Contains(got, item) || !errors.Is(err, io.EOF) {
				t.Errorf("item %d: got %v, %v", item, got, err)
			}
		})
	}
	callers.Wait()
}
