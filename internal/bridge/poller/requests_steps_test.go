package poller

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestTheNextStepOfARetryOrDiscard(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 1)
	ctx, outbox := t.Context(), c.tables[0]
	const (
		ours, removed = "public.outbox", "public.removed"
		open          = "no answer"
	)
	revision := uint64(1000)
	for name, step := range map[string]struct {
		action            parking.Action
		table             string
		state, after      parking.State
		disagreed, locked bool
		answer            string
	}{
		"a retry": {action: parking.Retry, table: ours, state: parking.Parked, after: parking.Waiting, answer: open},
		"a retry in a table that is not configured": {
			action: parking.Retry, table: removed, state: parking.Parked, after: parking.Parked, answer: parking.RefusedUnconfigured(removed),
		},
		"a retry under another mapping": {action: parking.Retry, table: ours, disagreed: true, state: parking.Parked, after: parking.Parked, answer: open},
		"a retry in a locked table":     {action: parking.Retry, table: ours, locked: true, state: parking.Parked, after: parking.Parked, answer: open},
		"a discard in a locked table":   {action: parking.Discard, table: ours, locked: true, state: parking.Parked, after: parking.Discarded, answer: open},
		"a discard during a retry":      {action: parking.Discard, table: ours, state: parking.Waiting, after: parking.Waiting, answer: open},
		"a discard during a retry that no batch will make": {
			action: parking.Discard, table: removed, state: parking.Waiting, after: parking.Discarded, answer: open,
		},
	} {
		entry := s.changeEntry(c, "1", func(r *parking.Row) { r.Table, r.State = step.table, step.state })
		outbox.agreed = !step.disagreed
		if c.setbacks.end(ours); step.locked {
			c.setbacks.lock(ours, true, true)
		}

		revision++
		_, done, err := c.chores.requests.retryOrDiscard(ctx, &request{&parking.Request{Action: step.action, Rows: []parking.Ref{entry.Ref()}}, revision})
		s.must(err)
		answer := open
		if done {
			answer = s.answerTo(revision).Refused[0]
		}
		if state := s.entryWithID(c, "1").State; state != step.after || answer != step.answer {
			t.Errorf("%s: the row is %s, and the answer is %q", name, state, answer)
		}
	}

	// A row without an entry was published, so it is too late to discard it.
	late := &request{&parking.Request{Action: parking.Discard, Rows: []parking.Ref{{Name: "gone"}}}, revision + 1}
	for range 2 { // the second time, another instance has answered first
		_, _, err := c.chores.requests.retryOrDiscard(ctx, late)
		s.must(err)
	}
	if got := s.answerTo(late.revision).Refused[0]; got != parking.RefusedAlready(parking.Released) {
		t.Errorf("the discard of a published row is refused with %q", got)
	}

	// Another instance has changed the entry since this one read it.
	outdated := s.changeEntry(c, "1", func(r *parking.Row) { r.Table, r.State = ours, parking.Parked })
	s.changeEntry(c, "1", func(r *parking.Row) { r.State = parking.Waiting })
	_, err := c.chores.requests.setState(ctx, outdated, parking.Discarded)
	s.must(err)
	if state := s.entryWithID(c, "1").State; state != parking.Waiting {
		t.Errorf("a row that another instance retries is %s", state)
	}
	_, err = c.chores.requests.setState(ctx, &parking.Row{Source: "app", Name: "gone"}, parking.Discarded)
	s.must(err)

	// An error of a row's table stops only that outbox, if there are others.
	c.addTable(outbox)
	c.setbacks.end(ours)
	denied := &pgconn.PgError{Code: pgerr.InsufficientPrivilege}
	for _, kept := range []struct {
		table string
		err   error
		want  bool
	}{{removed, denied, false}, {ours, errUnknownOutcome, false}, {ours, denied, true}} {
		err := c.chores.requests.containFor(ctx, &parking.Row{Table: kept.table}, kept.err)
		if (err == nil) != kept.want || c.setbacks.has(outbox) != kept.want {
			t.Errorf("%+v: the session gets %v", kept, err)
		}
	}
}

// The row leaves the table after its retry has begun, and before a batch has read it.
func TestARetryUnderWayEndsIfItsRowIsDeleted(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 1)
	step := func(r *request) (done bool) {
		_, err := c.parked.refresh(t.Context())
		s.must(err)
		_, done, err = c.chores.requests.retryOrDiscard(t.Context(), r)
		s.must(err)
		return done
	}
	ask := func(action parking.Action, revision uint64) *request {
		return &request{&parking.Request{Action: action, Rows: []parking.Ref{s.entryWithID(c, "1").Ref()}}, revision}
	}

	retry := ask(parking.Retry, 1000)
	step(retry)
	s.exec("DELETE FROM outbox")
	step(retry)
	if entry := s.entryWithID(c, "1"); !step(retry) || entry.State != parking.Parked || s.answerTo(retry.revision).Refused[0] != refusedGone(entry) {
		t.Errorf("the row is %s, and the answer is %+v", entry.State, s.answerTo(retry.revision))
	}

	s.changeEntry(c, "1", func(r *parking.Row) { r.State = parking.Waiting })
	step(ask(parking.Discard, 1001))
	if state := s.entryWithID(c, "1").State; state != parking.Discarded {
		t.Errorf("after a discard the row is %s", state)
	}
}

func (s *stepped) answerTo(request uint64) parking.Answer {
	s.Helper()
	answer, _, err := parking.ReadAnswer(s.Context(), s.conn, "app", request)
	s.must(err)
	return answer
}

func TestRequestedRowsArePublishedOnceAndInOrder(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 10)
	s.insert("a", 10)
	c, ctx := s.open(bySequence), t.Context()
	var keys []string
	for _, r := range s.dueRows(c) {
		keys = append(keys, string(r.Event.Key))
	}
	s.exec("UPDATE outbox SET published_at = now()")

	revision := uint64(1000)
	replay := func(run string, earlier *parking.Answer, keys ...string) *request {
		revision++
		r := &request{&parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: keys, Late: event.LateReplay, Run: run}, revision}
		if earlier != nil {
			s.must(c.chores.requests.answer(ctx, r, earlier, 0))
		}
		return r
	}
	want := func(when string, r *request, done bool, messages int) {
		t.Helper()
		_, isDone, err := c.chores.requests.carryOutRequest(ctx, r)
		if got := len(s.messages()); err != nil || isDone != done || got != messages {
			t.Fatalf("%s: the request is done: %t, the stream has %d messages, error: %v", when, isDone, got, err)
		}
	}

	s.exec("SELECT pg_advisory_lock(hashtextextended('tidegate publish app', 0))")
	want("another instance is publishing", replay("a", nil, keys...), false, 0)
	s.exec("SELECT pg_advisory_unlock_all()")
	want("the request was withdrawn", replay("b", &parking.Answer{Done: true}, keys...), true, 0)

	missing := replay("c", &parking.Answer{Finished: 1, Refused: map[int]string{0: "earlier"}}, "8", "9")
	want("the rows are not in the table", missing, true, 0)
	if refused := s.answerTo(missing.revision).Refused; len(refused) != 2 {
		t.Errorf("the refusals are %v, want both", refused)
	}

	// The stream was restored since the first attempt, and has room for only one row.
	s.limitStream(1)
	interrupted := replay("d", &parking.Answer{From: 50}, keys...)
	want("the stream is full", interrupted, false, 1)
	if answer := s.answerTo(interrupted.revision); answer.Finished != 1 || answer.From != 1 {
		t.Errorf("the answer is %+v, want one row from sequence 1", answer)
	}
	s.limitStream(-1)
	want("the stream has room again", interrupted, true, 2)

	// Until the search for stored rows is complete, a repair could store them twice.
	stopped, cancel := context.WithCancel(ctx)
	cancel()
	if changed, done, err := c.chores.requests.carryOutRequest(stopped, replay("", nil, keys...)); !changed || done || !errors.Is(err, context.Canceled) {
		t.Errorf("a repair whose search was cut short is to be continued: %t, is done: %t, error: %v", changed, done, err)
	}
}
