package deliver_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEventsWaitBehindALoginPageAndUseUpNoAttempt(t *testing.T) {
	t.Parallel()
	var open atomic.Bool
	var applied atomic.Int32
	s := startScripted(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !open.Load():
			fmt.Fprint(w, "<!doctype html><title>Sign in</title>")
		case r.Method == http.MethodPost:
			applied.Add(1)
			fmt.Fprint(w, "<p>ok</p>")
		}
	}, "--attempts", "1")
	for _, aggregate := range []string{"a", "b", "a"} {
		s.send(t, aggregate, nil)
	}
	s.until("/status names the page", func() bool { return strings.Contains(s.stateOf(s.process).Waits.Reason, "web page") })

	open.Store(true)
	s.wantParked(t, 3, "")
	if got := applied.Load(); got != 3 {
		t.Errorf("the application has got %d of 3 events", got)
	}

	requests := s.process.Metric(t, "tidegate_deliver_requests_total", `class="2xx"`, `consumer="shipping"`)
	timed := s.process.Metric(t, "tidegate_deliver_request_duration_seconds_count")
	window := s.process.Metric(t, "tidegate_deliver_window")
	if requests <= 3 || timed != requests || window != 3 {
		t.Errorf("%v requests are counted, %v are timed, and the window is %v", requests, timed, window)
	}
}

func TestTextOfAnAnswerGoesOnlyToTheInbox(t *testing.T) {
	t.Parallel()
	const private = "ada@example.org"
	for status, c := range map[int]struct{ logged, stored string }{
		http.StatusUnprocessableEntity: {"event failed too often", "SELECT error FROM tidegate_inbox.parked"},
		http.StatusTooManyRequests:     {"waiting for the application", "SELECT waits_for FROM tidegate_inbox.reader"},
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			s := startScripted(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					w.WriteHeader(status)
					_, _ = io.WriteString(w, "invalid input: "+private)
				}
			}, "--attempts", "2")
			s.send(t, "a", nil)
			s.process.WaitLog(t, patience, c.logged)
			s.until("the inbox has the answer", func() bool {
				return testkit.Value[bool](t, s.url, "SELECT strpos(concat(("+c.stored+")), $1) > 0", private)
			})

			shown := s.process.Log()
			for _, route := range []string{"/status", "/readyz", "/alertz", "/metrics"} {
				_, body := s.process.Get(t, route)
				shown += body
			}
			if strings.Contains(shown, private) || !strings.Contains(shown, fmt.Sprint("POST got ", status)) {
				t.Errorf("want the status without the text: %s", shown)
			}
		})
	}
}
