package deliver_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	patience = time.Minute
	// secret is in the token and in every password. No output may contain it.
	secret = "s3cret"
)

// system is a stream, a database and an application, for the consumer shipping.
type system struct {
	t    testing.TB
	nats *testkit.NATSServer
	js   jetstream.JetStream
	// url is that of the database, and inboxURL what deliver gets.
	url, inboxURL string
	app           *application
	// to is the endpoint that deliver gets.
	to string
	// steps counts the published events of each aggregate.
	steps map[string]int
}

func newSystem(t testing.TB) *system {
	t.Helper()
	return newSystemIn(t, testkit.SharedPostgres(t).PlainDatabase(t))
}

func newSystemIn(t testing.TB, url string, options ...testkit.NATSOption) *system {
	t.Helper()
	s := &system{t: t, nats: testkit.NATS(t, options...), url: url, inboxURL: url, app: startApplication(t), steps: map[string]int{}}
	s.nats.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, Duplicates: 100 * time.Millisecond})
	s.js, s.to = s.nats.JetStream(t), s.app.url()
	return s
}

// message returns the next event of an aggregate, as a bridge publishes it.
func (s *system) message(aggregate string) *nats.Msg {
	s.steps[aggregate]++
	e := event{aggregate, s.steps[aggregate]}
	return &nats.Msg{Subject: "outbox.order." + aggregate, Data: []byte(e.String()), Header: nats.Header{
		"Nats-Msg-Id":             {fmt.Sprintf("app/public.outbox/%s-%d", aggregate, e.step)},
		"Tidegate-Aggregate-Type": {"order"}, "Tidegate-Aggregate-Id": {aggregate},
	}}
}

// publish stores the next event of each aggregate.
func (s *system) publish(aggregates ...string) {
	s.t.Helper()
	for part := range slices.Chunk(aggregates, 1000) {
		var messages []*nats.Msg
		for _, aggregate := range part {
			messages = append(messages, s.message(aggregate))
		}
		s.store(messages...)
	}
}

func (s *system) store(messages ...*nats.Msg) {
	s.t.Helper()
	var answers []jetstream.PubAckFuture
	for _, m := range messages {
		answer, err := s.js.PublishMsgAsync(m)
		if err != nil {
			s.t.Fatal(err)
		}
		answers = append(answers, answer)
	}
	for _, answer := range answers {
		select {
		case <-answer.Ok():
		case err := <-answer.Err():
			s.t.Fatal(err)
		}
	}
}

// numbered returns n aggregates whose names have a prefix.
func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

func (s *system) call(flags ...string) testkit.Call {
	args := []string{"deliver", "shipping", "--to", s.to, "--inbox-url", s.inboxURL, "--nats-url", s.nats.URL()}
	return testkit.Call{Args: append(args, flags...), Env: map[string]string{"INBOX_TOKEN": secret + "-token"}}
}

// start starts an instance, and waits until it is ready.
func (s *system) start(flags ...string) *testkit.Process {
	s.t.Helper()
	p := s.launch(s.call(append(flags, "--create-tables")...))
	p.WaitReady(s.t, patience)
	return p
}

func (s *system) launch(call testkit.Call) *testkit.Process {
	s.t.Helper()
	p := testkit.PlainBinary(s.t).Start(s.t, call)
	s.t.Cleanup(func() {
		if strings.Contains(p.Log(), secret) {
			s.t.Errorf("the log has a secret: %s", p.Log())
		}
	})
	return p
}

// consumers starts a subcommand of tidegate consumers.
func (s *system) consumers(args ...string) *testkit.Process {
	s.t.Helper()
	args = append([]string{"consumers"}, args...)
	return s.launch(testkit.Call{Args: append(args, "--postgres-url", s.url, "--nats-url", s.nats.URL())})
}

func (s *system) count(query string, args ...any) int {
	s.t.Helper()
	return testkit.Value[int](s.t, s.url, query, args...)
}

func (s *system) until(what string, condition func() bool) {
	s.t.Helper()
	testkit.Eventually(s.t, patience, condition, "%s", what)
}

func (s *system) untilCount(want int, query string) {
	s.t.Helper()
	s.until(fmt.Sprint(query, " is ", want), func() bool { return s.count(query) == want })
}

const (
	parkedRows = "SELECT count(*) FROM tidegate_inbox.parked"
	failedRows = "SELECT count(*) FROM tidegate_inbox.parked WHERE attempts > 0"
)

// awaitAll waits until every published event has taken effect, except those of some aggregates from a step on.
func (s *system) awaitAll(stuck ...event) {
	s.t.Helper()
	steps := maps.Clone(s.steps)
	for _, e := range stuck {
		steps[e.aggregate] = min(steps[e.aggregate], e.step-1)
	}
	s.app.await(s.t, steps)
}

// state is the answer of /status.
type state struct {
	Active bool          `json:"active"`
	Waits  receiver.Wait `json:"waits_for_application"`
}

func (s *system) stateOf(p *testkit.Process) (got state) {
	s.t.Helper()
	_, body := p.Get(s.t, "/status")
	if err := json.Unmarshal([]byte(body), &got); err != nil {
		s.t.Fatal(err)
	}
	return got
}

// failing returns a behaviour that answers the events of an aggregate with a status, and accepts all others.
func failing(aggregate string, status int) behaviour {
	return func(e event, _ *http.Request) int {
		if e.aggregate == aggregate {
			return status
		}
		return http.StatusNoContent
	}
}

func always(status int) behaviour { return func(event, *http.Request) int { return status } }
