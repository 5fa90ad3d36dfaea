package deliver_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOutageUsesUpNoAttemptAndLeavesTheInstanceReady(t *testing.T) {
	t.Parallel()
	for cause, c := range map[string]struct{ get, post int }{
		receiver.Unhealthy: {404, 404}, receiver.Unauthorized: {204, 401}, receiver.Redirected: {204, 302}, receiver.Refusing: {204, 429}, receiver.Unreachable: {0, 0},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t)
			p := s.start("--attempts", "1")
			s.publish("a")
			s.untilCount(1, "SELECT count(*) FROM tidegate_inbox.processed")

			s.app.behave(c.get, always(c.post))
			s.publish("a", "b", "c", "a")
			s.untilCount(1, "SELECT count(*) FROM tidegate_inbox.reader WHERE waits_for->>'cause' = '"+cause+"' AND "+receiver.RunningSQL)
			if status, _ := p.Get(t, "/readyz"); status != http.StatusOK || p.Metric(t, "tidegate_deliver_waiting", `cause="`+cause+`"`) != 1 {
				t.Errorf("/readyz answers %d, or the metric does not show the wait", status)
			}
			if n := s.count(parkedRows); n > 0 {
				t.Errorf("the outage has parked %d events", n)
			}

			s.app.behave(http.StatusNoContent, nil)
			s.awaitAll()
			s.untilCount(0, "SELECT count(waits_for) FROM tidegate_inbox.reader")
		})
	}
}

func TestRecordOfAWaitKeepsNoLockForAFrozenInstance(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start()
	s.publish("a")
	s.untilCount(1, "SELECT count(*) FROM tidegate_inbox.processed")
	testkit.Exec(t, s.url, `
		CREATE TABLE commits (idle_timeout text);
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			INSERT INTO commits VALUES (current_setting('idle_in_transaction_session_timeout'));
			RETURN NULL;
		END $$;
		CREATE CONSTRAINT TRIGGER note AFTER UPDATE OF waits_for ON tidegate_inbox.reader
			INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.waits_for IS NOT NULL) EXECUTE FUNCTION note()`)

	s.app.behave(http.StatusNoContent, always(http.StatusUnauthorized))
	s.publish("a")
	s.until("the wait is recorded", func() bool { return s.count("SELECT count(*) FROM commits") > 0 })

	if n := s.count("SELECT count(*) FROM commits WHERE idle_timeout = '0'"); n > 0 {
		t.Errorf("%d records of the wait have no idle timeout", n)
	}
}

func TestFailingEventsAreNotSlowedByEarlierRefusals(t *testing.T) {
	t.Parallel()
	const events = 300 // at the pace of refusals, they would take five minutes
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, always(http.StatusTooManyRequests))
	s.publish(numbered("a", events)...)
	s.start("--attempts", "1")
	s.untilCount(1, "SELECT count(waits_for) FROM tidegate_inbox.reader")

	s.app.behave(http.StatusNoContent, always(http.StatusInternalServerError))
	s.untilCount(events, failedRows)
}

func TestRefusedEventMovesToTheTableSoThatThePositionAdvances(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, failing("bad", http.StatusServiceUnavailable))
	s.start("--attempts", "1")
	s.publish("bad", "bad")
	s.until("the event is sent", func() bool { return s.app.requestsFor(event{"bad", 1}) > 0 })
	s.publish("a", "b")
	s.awaitAll(event{"bad", 1})

	s.untilCount(4, "SELECT seq FROM tidegate_inbox.reader")
	if parked, failed := s.count(parkedRows), s.count(failedRows); parked != 2 || failed != 0 {
		t.Errorf("%d events are in the table, and %d have used an attempt", parked, failed)
	}
	s.app.behave(http.StatusNoContent, nil)
	s.awaitAll()
}

func TestRefusedAggregateThatFillsTheMemoryDoesNotStopOthers(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, failing("bad", http.StatusForbidden))
	s.publish(slices.Repeat([]string{"bad"}, 1500)...)
	s.publish("a")
	s.start()
	s.awaitAll(event{"bad", 1})
	s.app.behave(http.StatusNoContent, nil)
	s.awaitAll()
}

func TestAcceptedEventOverrulesAWrongProbe(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.app.behave(http.StatusNotFound, failing("bad", http.StatusInternalServerError))
	s.start("--health-path", "/misspelt")
	s.publish("bad")
	s.untilCount(1, "SELECT count(waits_for) FROM tidegate_inbox.reader")
	s.publish("a", "b", "a")
	s.awaitAll(event{"bad", 1})
	s.untilCount(1, failedRows)
}

// holding returns a behaviour that accepts an event only after release is called, and all others at once.
func holding(held event) (post behaviour, release func()) {
	released := make(chan struct{})
	return func(e event, r *http.Request) int {
		if e == held {
			select {
			case <-released:
			case <-r.Context().Done():
				return 0
			}
		}
		return http.StatusNoContent
	}, func() { close(released) }
}

// holdParked parks the event "a 1", and lets its next attempt hang until release is called.
func (s *system) holdParked() (release func()) {
	s.t.Helper()
	s.app.behave(http.StatusNoContent, always(http.StatusInternalServerError))
	s.publish("a")
	s.untilCount(1, failedRows)

	post, release := holding(event{"a", 1})
	s.app.behave(http.StatusNoContent, post)
	testkit.Exec(s.t, s.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
	s.until("it is sent again", func() bool { return s.app.requestsFor(event{"a", 1}) == 2 })
	return release
}

func TestNoTransactionIsOpenDuringARequest(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start("--attempts", "1")
	defer s.holdParked()()
	post, release := holding(event{"b", 1})
	defer release()
	s.app.behave(http.StatusNoContent, post)
	s.publish("b")
	s.until("it is sent", func() bool { return s.app.requestsFor(event{"b", 1}) == 1 })

	s.untilCount(0, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tidegate_deliver' AND state <> 'idle'")
	if n := s.count("SELECT count(*) FROM tidegate_inbox.processed WHERE msg_id LIKE '%/b-1'"); n != 0 {
		t.Error("an event is recorded before it is accepted")
	}
}

func TestParkedEventSurvivesAKillDuringItsRequest(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	first := s.start("--attempts", "1")
	s.holdParked()
	first.Kill(t)
	s.app.behave(http.StatusNoContent, nil)
	s.publish("a")
	s.start("--attempts", "1")
	s.awaitAll()
}

func TestParkedEventSurvivesEveryOtherKindOfFailure(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ get, post int }{"outage": {503, 500}, "refusal": {204, 429}, "broken request": {204, 0}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t)
			s.app.behave(http.StatusNoContent, always(http.StatusInternalServerError))
			s.start("--attempts", "1")
			s.publish("a")
			s.untilCount(1, failedRows)

			s.app.behave(c.get, func(e event, _ *http.Request) int {
				if s.app.requestsFor(e) == 2 {
					return c.post
				}
				return http.StatusNoContent
			})
			testkit.Exec(t, s.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
			s.untilCount(0, parkedRows)
			if s.app.effectCount() != 1 {
				t.Error("the event has left the table, but was not accepted")
			}
		})
	}
}

func TestManyWaitingSuspectsKeepNoOtherRetryOut(t *testing.T) {
	t.Parallel()
	const suspects = 130
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, func(e event, r *http.Request) int {
		isFirst := s.app.requestsFor(e) == 1
		switch {
		case e.aggregate == "once" && isFirst:
			return http.StatusInternalServerError
		case e.aggregate == "once":
			return http.StatusNoContent
		case !isFirst:
			<-r.Context().Done()
		}
		return 0
	})
	p := s.start("--timeout", "1h")
	defer p.Kill(t)
	s.publish(numbered("bad", suspects)...)
	s.untilCount(suspects, parkedRows)

	s.publish("once")
	s.until("the retry is accepted", func() bool { return s.app.effectCount() == 1 })
}

func TestDiscardWaitsForTheRequestOfItsEvent(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start("--attempts", "1")
	release := s.holdParked()

	discard := s.consumers("discard", "shipping", "--all", "--yes", "--json")
	const asksAgain = `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE '%consumers' AND query_start > backend_start + interval '1 s'`
	s.until("discard has ended, or keeps trying", func() bool { return !discard.Running() || s.count(asksAgain) > 0 })
	release()
	if code := discard.Wait(t, patience); code != 0 || !strings.Contains(discard.Log(), `"outcome": "finished"`) {
		t.Errorf("the event was accepted, but discard has ended with %d: %s", code, discard.Log())
	}
}

func TestNextEventWaitsForARequestWhoseRowWasDeleted(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start("--attempts", "1")
	release := s.holdParked()

	testkit.Exec(t, s.url, "DELETE FROM tidegate_inbox.parked")
	s.publish("a")
	s.untilCount(2, "SELECT count(*) FROM tidegate_inbox.processed")
	release()
	s.awaitAll()
}

func TestMarkerWaitsForItsTableAndHoldsItBack(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, failing("a", http.StatusInternalServerError))
	s.start("--attempts", "1")

	s.publish("a", "b")
	marker := s.message("marker")
	marker.Header.Set("Tidegate-Marker", "truncated")
	s.store(marker)
	s.publish("b", "c")
	s.untilCount(4, parkedRows)
	s.awaitAll(event{"a", 1}, event{"marker", 1}, event{"b", 2}, event{"c", 1})

	s.app.behave(http.StatusNoContent, failing("marker", http.StatusInternalServerError))
	testkit.Exec(t, s.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
	s.untilCount(1, failedRows+" AND subject LIKE '%marker'")
	s.awaitAll(event{"marker", 1}, event{"b", 2}, event{"c", 1})

	s.app.behave(http.StatusNoContent, nil)
	testkit.Exec(t, s.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
	s.awaitAll()
}

func TestRepeatInTheStreamIsNotSentAgain(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	repeat := func(m *nats.Msg) {
		s.store(m)
		s.until("the stream has a copy", func() bool {
			ack, err := s.js.PublishMsg(t.Context(), m)
			return err == nil && !ack.Duplicate
		})
	}
	repeat(s.message("a"))
	s.start()
	repeat(s.message("a"))
	s.publish("a")
	s.awaitAll()
	if n := s.app.requestCount(); n != 3 {
		t.Errorf("%d requests for 3 events", n)
	}
}

func TestInstanceThatAloneCannotReachItsApplicationLetsAnotherTakeOver(t *testing.T) {
	t.Parallel()
	for _, partitions := range []int{0, 4} {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			t.Parallel()
			s := newSystem(t)
			testkit.Exec(t, s.url, inbox.Schema) // as in 0.7.0
			flags := []string{"--partitions", fmt.Sprint(partitions)}

			down := startApplication(t)
			down.crash()
			s.to = down.url()
			alone := s.launch(s.call(flags...))
			s.publish(numbered("a", 30)...)
			s.until("events wait", func() bool { return alone.Running() && strings.Contains(alone.Log(), "waiting for the application") })

			s.to = s.app.url()
			s.launch(s.call(flags...))
			s.awaitAll()
		})
	}
}
