package deliver_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWebPageThatRepeatsAHeaderIsCountedAndWarnedOf(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "<!doctype html><title>Sign in, %s</title>", html.EscapeString(r.Header.Get("X-Key")))
	}))
	t.Cleanup(server.Close)
	s.to = server.URL

	p := s.start("--header", "X-Key: a,"+secret, "--workers", "1")
	s.publish("a", "b", "c")
	s.untilCount(3, "SELECT count(*) FROM tidegate_inbox.processed")

	const page = "Sign in, [hidden]"
	p.WaitLog(t, patience, page)
	if _, status := p.Get(t, "/status"); !strings.Contains(status, "web_page_answers") || !strings.Contains(status, page) {
		t.Errorf("/status does not warn: %s", status)
	}

	requests := p.Metric(t, "tidegate_deliver_requests_total", `class="2xx"`, `consumer="shipping"`)
	timed := p.Metric(t, "tidegate_deliver_request_duration_seconds_count")
	window := p.Metric(t, "tidegate_deliver_window")
	if requests != 3 || timed != 3 || window != 1 {
		t.Errorf("%v requests are counted, %v are timed, and the window is %v", requests, timed, window)
	}
}
