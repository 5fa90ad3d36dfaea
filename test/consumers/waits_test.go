package consumers_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// application is an endpoint for tidegate deliver.
type application struct {
	url string

	mu        sync.Mutex
	get, post int
	// gate holds back the answers to events until it is closed.
	gate     chan struct{}
	held     int
	accepted []string
}

func (s *system) application(get, post int) *application {
	a := &application{get: get, post: post}
	server := httptest.NewServer(a)
	s.Cleanup(server.Close)
	a.url = server.URL
	return a
}

func (a *application) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	must(io.Copy(io.Discard, r.Body))
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.Method == http.MethodGet {
		w.WriteHeader(a.get)
		return
	}

	if gate := a.gate; gate != nil {
		a.held++
		a.mu.Unlock()
		<-gate
		a.mu.Lock()
	}
	if a.post == http.StatusOK {
		a.accepted = append(a.accepted, r.Header.Get("Nats-Msg-Id"))
	}
	w.WriteHeader(a.post)
}

func (a *application) answer(get, post int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.get, a.post = get, post
}

func (a *application) seen() (held int, accepted []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.held, slices.Clone(a.accepted)
}

// hold makes the application accept events, but only once release is called.
func (s *system) hold(a *application) (release func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	gate := make(chan struct{})
	a.gate, a.post = gate, http.StatusOK
	release = sync.OnceFunc(func() { close(gate) })
	s.Cleanup(release)
	return release
}

// deliver starts an instance of the consumer shipping.
func (s *system) deliver(a *application, flags ...string) *testkit.Process {
	s.Helper()
	args := []string{"deliver", "shipping", "--to", a.url, "--inbox-url", s.URL, "--nats-url", s.Admin, "--stream", env.Stream}
	p := s.Program.Start(s, testkit.Call{Args: append(args, flags...)})
	p.WaitReady(s, timeout)
	return p
}

// awaitCause waits until shipping waits with a cause, or with "" until it does not.
func (s *system) awaitCause(cause string) (got shown) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool {
		got = s.show(0, "consumers")["shipping"]
		return got.Wait.Cause == cause
	}, "the cause is %q", cause)
	return got
}

// addRunningInbox adds the row of an inbox shipping that counts as running for the rest of the test.
func (s *system) addRunningInbox() {
	created := must(s.JS.Stream(s.Context(), env.Stream)).CachedInfo().Created.UTC().Format(time.RFC3339Nano)
	testkit.Exec(s, s.URL, `INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects, beat)
		VALUES ('shipping', $1, 0, 0, '', now() + interval '30 min')`, env.Stream+"@"+created)
}

func TestEveryCommandSaysWhyAConsumerWaits(t *testing.T) {
	s := start(t, env.Options{})
	testkit.Exec(t, s.URL, receiver.AddWaitingSQL)
	s.grant(s.run(5, "consumers"))
	app := s.application(http.StatusOK, http.StatusInternalServerError)
	instance := s.deliver(app, "--attempts", "1")
	s.write("order", 1, "e")
	s.await("count(error) = 1 FROM tidegate_inbox.parked")

	app.answer(http.StatusOK, http.StatusUnauthorized)
	id := s.write("order", 2, "e")
	if got := s.awaitCause(receiver.Unauthorized); got.State != "running" || got.Level != "warn" || got.Wait.Since.IsZero() {
		t.Errorf("got %+v", got)
	}
	const problem, reason, advice = "waits for its application, which denies access", "POST got 401", "the token that the application expects"
	listed := s.run(0, "consumers")
	s.wantText(listed, problem, reason, advice, "If only one event is refused")
	if strings.Contains(listed, "forget") {
		t.Errorf("a running consumer is to be removed:\n%s", listed)
	}
	s.wantText(s.runNext(0, listed), problem, reason, advice, "POST got 500")
	s.wantText(s.run(0, "explain", id), problem, reason, "consumers show shipping")
	s.wantText(s.run(0, "explain", "--aggregate", "order/2"), problem, reason)
	s.wantText(s.run(3, "consumers", "retry", "shipping", "--all", "--timeout", "1ms"), problem, reason, advice)
	s.wantText(s.run(2, "consumers", "forget", "shipping", "--yes"), problem)

	// Other metrics of a bridge would make the alert rules take this process for one.
	_, scrape := instance.Get(t, "/metrics")
	allowed := regexp.MustCompile(`^(#|go_|process_|promhttp_|tidegate_(inbox_|deliver_|build_info))`)
	for line := range strings.Lines(scrape) {
		if !allowed.MatchString(line) {
			t.Errorf("deliver exports %s", line)
		}
	}

	app.answer(http.StatusOK, http.StatusOK)
	s.awaitCause("")
}

func TestTheBridgeReportsAWaitWithoutTheAnswer(t *testing.T) {
	testkit.Long(t)
	s := start(t, env.Options{})
	testkit.Exec(t, s.URL, receiver.AddWaitingSQL)
	s.grant(s.run(5, "consumers"))
	s.deliver(s.application(http.StatusOK, http.StatusFound))
	s.write("order", 1, "e")

	testkit.Eventually(t, 2*timeout, func() bool {
		return s.bridge.Metric(t, "tidegate_consumer_waiting", `cause="redirected"`) == 1
	}, "the bridge exports the wait")
	if _, status := s.bridge.Get(t, "/status"); strings.Contains(status, "POST got") {
		t.Errorf("the answer is served without a login: %s", status)
	}
	call := testkit.Call{Args: []string{"status"}, Config: s.Config, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": strings.TrimPrefix(s.bridge.URL(""), "http://")}}
	_, out := s.Program.Run(t, timeout, call)
	s.wantText(out, "Consumer shipping: it waits for its application, which answers with a redirect.")
	if lasting := s.alerts()["shipping"]["lasting alert"]; !slices.Contains(lasting, "TidegateConsumerWaiting") {
		t.Errorf("the lasting alerts are %v", lasting)
	}
}

func TestOldTablesShowAnOutageUntilTheInstanceIsKilled(t *testing.T) {
	for name, flags := range map[string][]string{"one active instance": nil, "partitions": {"--partitions", "2"}} {
		t.Run(name, func(t *testing.T) {
			testkit.Long(t)
			s := start(t, env.Options{})
			s.grant(s.run(5, "consumers"))
			instance := s.deliver(s.application(http.StatusBadGateway, http.StatusBadGateway), flags...)
			s.write("order", 1, "e")
			s.awaitCause("down")
			s.wantText(s.run(0, "consumers", "show", "shipping"), "running", "which is down")
			s.run(2, "consumers", "forget", "shipping", "--yes")

			instance.Kill(t)
			testkit.Eventually(t, timeout, func() bool { return s.awaitCause("").State == "stopped" }, "it is stopped")
			s.run(0, "consumers", "forget", "shipping", "--yes")
		})
	}
}

func TestWhatTheTablesSayAboutAWait(t *testing.T) {
	s := start(t, env.Options{})
	testkit.Exec(t, s.URL, receiver.AddWaitingSQL)
	s.grant(s.run(5, "consumers"))
	s.addRunningInbox()
	set := func(columns string) { testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.reader SET "+columns) }
	want := func(what, state, cause string) {
		t.Helper()
		if got := s.show(0, "consumers")["shipping"]; got.State != state || got.Wait.Cause != cause {
			t.Errorf("%s: got %+v, want %s with the cause %q", what, got, state, cause)
		}
	}

	set("beat = " + receiver.OfferSQL + " + interval '59 s'")
	want("the application is down, and there is no event", "running", "")
	id := s.write("order", 1, "e")
	want("an event waits", "running", "down")
	set("beat = " + receiver.OfferSQL + " - interval '6 s'")
	want("the instance was killed", "stopped", "")

	set("beat = now() + interval '30 min', holder = gen_random_uuid()")
	testkit.Exec(t, s.URL, `INSERT INTO tidegate_inbox.sharing SELECT consumer, holder, '{"members": [{"unable": true}, {}]}' FROM tidegate_inbox.reader`)
	want("another member delivers", "running", "")
	testkit.Exec(t, s.URL, `UPDATE tidegate_inbox.sharing SET state = '{"members": [{"unable": true}]}'`)
	want("no member can", "running", "down")
	set("holder = gen_random_uuid()")
	want("that group has ended", "running", "")

	for _, value := range []string{`jsonb_build_object('cause', 'refusing', 'at', now() - interval '6 s')`, `'{"cause": 1, "at": "soon"}'`, `'[]'`, `'null'`} {
		set("waits_for = " + value)
		want(value, "running", "")
	}

	// This role reads only the columns that a grant from release 0.7.0 names.
	role := pgx.Identifier{must(pgx.ParseConfig(s.Role.URL)).User}.Sanitize()
	testkit.Exec(t, s.URL, fmt.Sprintf(`REVOKE ALL ON tidegate_inbox.reader, tidegate_inbox.parked, tidegate_inbox.sharing FROM %[1]s;
		GRANT SELECT (consumer, stream, seq, stored, seen, subjects, beat) ON tidegate_inbox.reader TO %[1]s;
		GRANT SELECT (consumer, id, error) ON tidegate_inbox.parked TO %[1]s`, role))
	set("beat = " + receiver.OfferSQL + " + interval '59 s'")
	s.wantText(s.run(0, "consumers"), "which is down")
	testkit.Exec(t, s.URL, "GRANT SELECT (msg_id) ON tidegate_inbox.parked TO "+role)
	s.wantText(s.run(0, "explain", id), "which is down")
}

func TestAStoredAnswerStaysText(t *testing.T) {
	s := start(t, env.Options{})
	s.addRunningInbox()
	id := s.write("order", 1, "e")

	// The view keeps the report fresh.
	const forged = `E'x\x1b[2J\u009b2J\u202e\r\nNext: forged <b>'`
	testkit.Exec(t, s.URL, `ALTER TABLE tidegate_inbox.reader RENAME TO stored_reader;
		CREATE VIEW tidegate_inbox.reader AS SELECT *,
			jsonb_build_object('cause', `+forged+`, 'reason', `+forged+`, 'since', '0000-01-01T00:00:00+24:00', 'at', now()) AS waits_for
		FROM tidegate_inbox.stored_reader`)
	check := func(code int, args ...string) {
		t.Helper()
		out := s.run(code, append(args, "--inbox-url", s.URL)...)
		s.wantText(out, "which takes no events", `\nNext: forged <b>`)
		if strings.ContainsAny(out, "\u009b\u202e\r") || strings.Contains(out, "\nNext: forged") {
			t.Errorf("%v prints %q", args, out)
		}
	}
	check(0, "consumers", "show", "shipping")
	s.awaitCause("unknown")

	testkit.Exec(t, s.URL, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
		VALUES ('shipping', `+forged+`, `+forged+`, `+forged+`, '{}', `+forged+`)`)
	check(0, "consumers")
	check(0, "consumers", "show", "shipping")
	check(0, "consumers", "show", "shipping", "1")
	check(0, "consumers", "retry", "shipping", "--all", "--timeout", "0")
	check(0, "explain", id)
	check(0, "explain", "--aggregate", "order/1")
}

func TestEachStateOfAParkedRowIsNamed(t *testing.T) {
	s := start(t, env.Options{})
	s.grant(s.run(5, "consumers"))
	s.addRunningInbox()
	id := s.write("order", 1, "e")
	msgID := must(must(s.JS.Stream(t.Context(), env.Stream)).GetMsg(t.Context(), 1)).Header.Get("Nats-Msg-Id")
	testkit.Exec(t, s.URL, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers)
		VALUES ('shipping', 'app/t/order/2', 'other', 's', '{}'), ('shipping', 'app/t/order/1', $1, 's', '{}')`, msgID)
	set := func(columns string) { testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.parked SET "+columns) }

	s.wantText(s.run(0, "explain", id), "not applied yet")
	set("retry_at = '2999-01-01Z'")
	s.wantText(s.run(0, "explain", id), "sent again at 2999-01-01")
	s.wantText(s.run(0, "consumers", "show", "shipping"), "2 events wait")
	set("retry_at = " + receiver.SendingSQL)
	s.wantText(s.run(0, "explain", id), "is under way")
	set("aggregate = 'app/t/$all' WHERE msg_id = 'other'")
	s.wantText(s.run(0, "explain", id), "behind an earlier event, which has not failed")

	set("error = 'POST broke off' WHERE msg_id = 'other'")
	s.wantText(s.run(0, "explain", id), "behind a parked event")
	s.wantText(s.run(0, "consumers", "show", "shipping", "1"), "without using up an attempt; next attempt: now")
	s.wantText(s.run(0, "consumers", "--json"), `"failing_msg_id": "other"`)
}

// parkAndResend parks events of different aggregates, and returns once the application holds a second request for one of them.
func (s *system) parkAndResend(events int) (app *application, instance *testkit.Process, release func()) {
	app = s.application(http.StatusOK, http.StatusInternalServerError)
	instance = s.deliver(app, "--attempts", "1", "--timeout", "10m")
	testkit.Exec(s, s.URL, "SELECT tidegate.emit('order', n::text, 'e', '{}') FROM generate_series(1, $1::int) AS n", events)
	s.await(fmt.Sprint("count(error) = ", events, " FROM tidegate_inbox.parked"))

	release = s.hold(app)
	testkit.Exec(s, s.URL, "UPDATE tidegate_inbox.parked SET retry_at = now()")
	testkit.Eventually(s, timeout, func() bool {
		held, _ := app.seen()
		return held > 0
	}, "an event is sent again")
	return app, instance, release
}

func (s *system) startDiscard(flags ...string) *testkit.Process {
	args := []string{"consumers", "discard", "shipping", "--all", "--yes", "--inbox-url", s.URL}
	return s.Program.Start(s, testkit.Call{Args: append(args, flags...), Config: s.Config})
}

func TestDiscardSaysWhatItWaitsForAndCountsNoAcceptedEvent(t *testing.T) {
	const events = 40
	s := start(t, env.Options{})
	app, _, release := s.parkAndResend(events)

	discard := s.startDiscard()
	discard.WaitLog(t, timeout, "is being sent to the application. Waiting for the answer")
	release() // The remaining events are now sent and discarded at the same time.
	if code := discard.Wait(t, timeout); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, discard.Log())
	}

	s.await("count(*) = 0 FROM tidegate_inbox.parked")
	_, accepted := app.seen()
	s.wantText(discard.Log(), fmt.Sprint("Discarded ", events-len(accepted), " event"), "no longer parked: applied meanwhile")
}

func TestDiscardWarnsOfTheRequestOfAKilledInstance(t *testing.T) {
	testkit.Long(t)
	s := start(t, env.Options{})
	_, instance, _ := s.parkAndResend(1)
	instance.Kill(t)

	discard := s.startDiscard("--json")
	discard.Wait(t, timeout)
	var got []struct {
		Outcome      string
		MayBeApplied bool `json:"may_be_applied"`
	}
	must(0, json.Unmarshal([]byte(discard.Log()), &got))
	if len(got) != 1 || got[0].Outcome != "discarded" || !got[0].MayBeApplied {
		t.Errorf("got %s", discard.Log())
	}
}

// A transaction marks the event as being sent, and commits once the command is about to delete it.
func TestDiscardNoticesARequestThatBeginsAtTheLastMoment(t *testing.T) {
	s := start(t, env.Options{})
	s.addRunningInbox()
	testkit.Exec(t, s.URL, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
		VALUES ('shipping', 'app/t/order/1', 'first', 's', '{}', 'POST answered 500')`)
	conn := testkit.Connect(t, s.URL)
	testkit.Exec(t, s.URL, "ALTER DATABASE "+conn.Config().Database+" SET default_transaction_isolation = 'repeatable read'")
	marking := must(conn.Begin(t.Context()))
	must(marking.Exec(t.Context(), "UPDATE tidegate_inbox.parked SET retry_at = "+receiver.SendingSQL))

	discard := s.startDiscard()
	s.await(fmt.Sprintf("count(*) > 0 FROM pg_stat_activity WHERE %d = ANY (pg_blocking_pids(pid))", conn.PgConn().PID()))
	must(0, marking.Commit(t.Context()))
	discard.WaitLog(t, timeout, "is being sent to the application. Waiting for the answer")

	testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.reader SET beat = now() - interval '1 hour'") // The instance has died.
	if code := discard.Wait(t, timeout); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, discard.Log())
	}
	s.wantText(discard.Log(), "Discarded 1 event", "the application may have applied it")
}
