package deliver_test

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

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// scripted is the command in front of a handler that sees whole requests. Each subject is an aggregate.
type scripted struct {
	*system
	process   *testkit.Process
	tokenFile string
}

func startScripted(t *testing.T, application http.HandlerFunc, flags ...string) *scripted {
	t.Helper()
	app := httptest.NewServer(application)
	t.Cleanup(app.Close)
	s := &scripted{system: newSystem(t), tokenFile: filepath.Join(t.TempDir(), "token")}
	s.to = app.URL + "/events?key=" + secret + "-key"
	s.setToken(t, secret+"-file")
	s.process = s.start(append(flags, "--token-file", s.tokenFile, "--workers", "3")...)
	return s
}

func (s *scripted) setToken(t *testing.T, token string) {
	t.Helper()
	if err := os.WriteFile(s.tokenFile, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *scripted) send(t *testing.T, aggregate string, header nats.Header) {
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
	testkit.Eventually(t, patience, done, "%d events are applied or parked", finished)
	got := testkit.Value[string](t, s.url, "SELECT coalesce(string_agg(concat(subject, ': ', error), '; '), '') FROM tidegate_inbox.parked")
	if got != want {
		t.Errorf("parked: %q, want %q", got, want)
	}
}

func TestOnlyAnEventsOwnFailureParksIt(t *testing.T) {
	t.Parallel()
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
			s := startScripted(t, func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); string(body) == "bad" {
					c.fail(w, r)
				}
			}, "--timeout", "1s", "--attempts", "1")
			for _, aggregate := range []string{"a", "bad", "b", "c", "a"} {
				s.send(t, aggregate, nil)
			}
			s.wantParked(t, 5, c.parked)
		})
	}
}

func TestOutageParksNothingAndEndsWithANewToken(t *testing.T) {
	t.Parallel()
	// Each case has the status for GET and for POST. The outage lasts for more requests than would park a crashing event.
	for _, status := range [][2]int{{500, 500}, {502, 502}, {405, 504}, {200, 503}, {200, 429}, {401, 401}, {307, 307}} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			if status[0] != status[1] || status[0] < 500 {
				testkit.Long(t)
			}
			t.Parallel()
			var failures atomic.Int32
			s := startScripted(t, func(w http.ResponseWriter, r *http.Request) {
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
			}, "--attempts", "1")
			s.send(t, "a", nil)
			testkit.Eventually(t, patience, func() bool { return failures.Load() >= 5 }, "five requests have failed")
			s.until("/status gives the reason", func() bool {
				_, text := s.process.Get(t, "/status")
				return strings.Contains(text, fmt.Sprint("got ", status[1]))
			})
			s.setToken(t, "s3cret-new")
			s.wantParked(t, 1, "")
			s.until("the wait has ended", func() bool { return s.stateOf(s.process).Waits.Cause == "" })
		})
	}
}

func TestHeadersStayText(t *testing.T) {
	t.Parallel()
	var received sync.Map
	s := startScripted(t, func(_ http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			received.Store(name, r.Header.Get(name))
		}
	})
	s.send(t, "a", nats.Header{
		"Nats-Msg-Id": {"app/public.outbox/100%25ü"}, "Tidegate-Aggregate-Id": {"%20Zürich%0D%0A100%25%20"}, "Content-Type": {"text/plain; charset=utf-8"},
		"Authorization": {"mine"}, "Host": {"mine"}, "Content-Length": {"99"}, "Transfer-Encoding": {"gzip"}, "Expect": {"much"},
	})
	s.wantParked(t, 1, "")
	for name, want := range map[string]string{
		"Nats-Msg-Id": "app/public.outbox/100%25ü", "Tidegate-Aggregate-Id": " Zürich\r\n100% ", "Content-Type": "text/plain; charset=utf-8",
		"Authorization": "Bearer " + secret + "-file", "Content-Length": "1", "Event-Subject": "outbox.a",
		"Event-Header-Authorization": "mine", "Event-Header-Host": "mine", "Event-Header-Expect": "much",
	} {
		value, _ := received.Load(name)
		if got, err := url.PathUnescape(fmt.Sprint(value)); err != nil || got != want {
			t.Errorf("%s is %q, want %q encoded", name, value, want)
		}
	}
}
