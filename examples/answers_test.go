package examples_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// scripted is examples/http in front of an application that the test scripts. Each subject is an aggregate.
type scripted struct {
	*sender
	url       string
	js        jetstream.JetStream
	tokenFile string
}

func startScripted(t *testing.T, program string, application http.HandlerFunc, args ...string) *scripted {
	t.Helper()
	server, app := testkit.NATS(t), httptest.NewServer(application)
	t.Cleanup(app.Close)
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	s := &scripted{url: testkit.SharedPostgres(t).PlainDatabase(t), js: server.JetStream(t), tokenFile: filepath.Join(t.TempDir(), "token")}
	s.setToken(t, httpToken)
	env := []string{"DATABASE_URL=" + s.url, "NATS_URL=" + server.URL(), "INBOX_TOKEN_FILE=" + s.tokenFile, "INBOX_WORKERS=3"}
	s.sender = startSender(t, program, env, append(args, "-url", app.URL+"/events?key=s3cret-key")...)
	t.Cleanup(func() {
		if strings.Contains(s.Log(), "s3cret") {
			t.Errorf("the log has a secret: %s", s.Log())
		}
	})
	return s
}

func (s *scripted) setToken(t *testing.T, token string) {
	t.Helper()
	if err := os.WriteFile(s.tokenFile, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *scripted) publish(t *testing.T, aggregate string, header nats.Header) {
	t.Helper()
	if _, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "outbox." + aggregate, Header: header, Data: []byte(aggregate)}); err != nil {
		t.Fatal(err)
	}
}

// wantParked waits until that many events are applied or wait for an operator, and compares the parked ones with "subject: reason".
func (s *scripted) wantParked(t *testing.T, finished int, want string) {
	t.Helper()
	done := func() bool {
		const settled = "SELECT (SELECT count(*) FROM tidegate_inbox.processed) - count(retry_at) FROM tidegate_inbox.parked"
		return testkit.Value[int](t, s.url, settled) == finished
	}
	testkit.Eventually(t, workTimeout, done, "%d events are applied or parked", finished)
	got := testkit.Value[string](t, s.url, "SELECT coalesce(string_agg(concat(subject, ': ', error), '; '), '') FROM tidegate_inbox.parked")
	if got != want {
		t.Errorf("parked: %q, want %q", got, want)
	}
}

func TestThroughHTTPOnlyAnEventsOwnFailureParksIt(t *testing.T) {
	program := buildSender(t)
	const culprit = "outbox.bad: the event crashes or hangs the application, which is otherwise up: "
	for name, c := range map[string]struct {
		fail   http.HandlerFunc
		parked string
	}{
		"refusal": {
			func(w http.ResponseWriter, r *http.Request) {
				http.Error(w, r.URL.String()+"\n"+r.Header.Get("Authorization"), http.StatusUnprocessableEntity)
			},
			"outbox.bad: POST got 422 Unprocessable Entity: /events?[hidden] Bearer [hidden]",
		},
		"crash": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, culprit + "POST broke off: EOF"},
		"hang":  {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, culprit + "POST got no answer within 1s"},
		"proxy": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }, culprit + "POST got 502 Bad Gateway"},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "hang" || name == "proxy" {
				testkit.Long(t)
			}
			t.Parallel()
			s := startScripted(t, program, func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); string(body) == "bad" {
					c.fail(w, r)
				}
			}, "-timeout", "1s", "-attempts", "1")
			for _, aggregate := range []string{"a", "bad", "b", "c", "a"} {
				s.publish(t, aggregate, nil)
			}
			s.wantParked(t, 5, c.parked)
		})
	}
}

func TestThroughHTTPAnOutageParksNothing(t *testing.T) {
	program := buildSender(t)
	// Each case has the status for GET and for POST. The outage lasts for more requests than would park a crashing event.
	for _, status := range [][2]int{{500, 500}, {502, 502}, {405, 504}, {200, 503}, {200, 429}, {401, 401}, {307, 307}} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			if status[0] != status[1] || status[0] < 500 {
				testkit.Long(t)
			}
			t.Parallel()
			var failures atomic.Int32
			s := startScripted(t, program, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/events" {
					t.Error("a redirect was followed")
				}
				if r.Header.Get("Authorization") == "Bearer s3cret-new" {
					return
				}
				w.Header().Set("Location", "/elsewhere")
				if r.Method == http.MethodGet {
					w.WriteHeader(status[0])
				} else {
					w.WriteHeader(status[1])
				}
				if r.Method == http.MethodPost || status[0] >= 500 {
					failures.Add(1)
				}
			}, "-attempts", "1")
			s.publish(t, "a", nil)
			testkit.Eventually(t, workTimeout, func() bool { return failures.Load() >= 5 }, "five requests have failed")
			if ready := s.get(t, "/readyz"); !strings.Contains(ready, fmt.Sprint("got ", status[1])) {
				t.Errorf("/readyz does not give the reason: %s", ready)
			}
			s.setToken(t, "s3cret-new")
			s.wantParked(t, 1, "")
			testkit.Eventually(t, workTimeout, func() bool { return s.get(t, "/readyz") == "ok\n" }, "it is ready again")
		})
	}
}

func TestThroughHTTPHeadersStayText(t *testing.T) {
	var received sync.Map
	s := startScripted(t, buildSender(t), func(_ http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			received.Store(name, r.Header.Get(name))
		}
	})
	s.publish(t, "a", nats.Header{
		"Nats-Msg-Id": {"app/public.outbox/100%25ü"}, "Tidegate-Aggregate-Id": {"%20Zürich%0D%0A100%25%20"}, "Content-Type": {"text/plain; charset=utf-8"},
		"Authorization": {"mine"}, "Host": {"mine"}, "Content-Length": {"99"}, "Transfer-Encoding": {"gzip"}, "Expect": {"much"},
	})
	s.wantParked(t, 1, "")
	for name, want := range map[string]string{
		"Nats-Msg-Id": "app/public.outbox/100%25ü", "Tidegate-Aggregate-Id": " Zürich\r\n100% ", "Content-Type": "text/plain; charset=utf-8",
		"Authorization": "Bearer " + httpToken, "Content-Length": "1", "Event-Subject": "outbox.a",
		"Event-Header-Authorization": "mine", "Event-Header-Host": "mine", "Event-Header-Expect": "much",
	} {
		value, _ := received.Load(name)
		if got, err := url.PathUnescape(fmt.Sprint(value)); err != nil || got != want {
			t.Errorf("%s is %q, want %q encoded", name, value, want)
		}
	}
}

func TestThroughHTTPBadSettingsShowNoSecret(t *testing.T) {
	program := buildSender(t)
	valid := []string{"INBOX_NAME=a", "INBOX_TOKEN=s3cret", "INBOX_URL=http://127.0.0.1:1", "DATABASE_URL=postgres://127.0.0.1:1/a", "NATS_URL=nats://127.0.0.1:1"}
	for argument, want := range map[string]string{
		"-h":                               "INBOX_TOKEN_FILE",
		"-url=http://a:s3cret@127.0.0.1:1": "read -url",
		"-database-url=postgres://a:s3cret%@127.0.0.1:1": "read -database-url",
		"-nats-url=nats://a:s3cret%@127.0.0.1:1":         "read -nats-url",
		"-token=s3cret token":                            "read the token",
	} {
		p := testkit.Command(t, valid, program, argument)
		p.Wait(t, startTimeout)
		if out := p.Log(); !strings.Contains(out, want) || strings.Contains(out, "s3cret") {
			t.Errorf("%s: want %q and no secret: %s", argument, want, out)
		}
	}
}
