package deliver

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

func TestOnly2xxFinishesAnEvent(t *testing.T) {
	for want, codes := range map[kind][]int{
		accepted: {200, 201, 202, 204, 299},
		refused:  {300, 301, 302, 303, 304, 307, 308, 401, 403, 429, 503},
		rejected: {400, 404, 405, 408, 409, 410, 413, 422, 500, 501},
		broken:   {502, 504},
	} {
		for _, code := range codes {
			a := mustApplication(t, defaultOptions())
			a.client.Transport = handlerTransport(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/login" {
					w.Header().Set("Location", "/login")
					w.Header().Set("Retry-After", "7")
					w.WriteHeader(code)
				}
			})
			got := a.post(t.Context(), anyEvent)
			if got.kind != want || got.late != (code == http.StatusGatewayTimeout) || got.retryAfter != 7*time.Second {
				t.Errorf("%d: got %+v", code, got)
			}
		}
	}
}

func TestRequestWithoutAnAnswerShowsWhetherItWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := mustApplication(t, defaultOptions())
		dialHTTP2(t, a, func() time.Duration { return time.Hour })
		a.options.Timeout = time.Second
		if got := a.post(t.Context(), anyEvent); got.kind != broken || !got.late {
			t.Errorf("a silent application: %+v", got)
		}

		a.client.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, context.DeadlineExceeded }}
		if got := a.post(t.Context(), anyEvent); got.kind != unsent {
			t.Errorf("no connection: %+v", got)
		}
	})
}

func TestAbandonedRequestLeavesItsEventUnfinished(t *testing.T) {
	o := defaultOptions()
	c := newController(answeringHTML(t, o, http.StatusBadRequest, ""), o)
	ctx, abandon := context.WithCancel(t.Context())
	turn, err := c.Await(ctx, anyEvent.ID)
	abandon()
	if err != nil {
		t.Fatal(err)
	}

	got := turn.Send(ctx, anyEvent)
	if got.Outcome != receiver.Later || c.scheduler.running() != 0 {
		t.Errorf("got %+v, and %d places are taken", got, c.scheduler.running())
	}
}

func TestWebPageDoesNotFinishAnEvent(t *testing.T) {
	for want, bodies := range map[kind][]string{
		refused: {
			"<!doctype html><div id=root></div>", "\uFEFF\n<!-- built\ntoday -->\n<HTML lang=en>", `<?xml version="1.0"?><!DOCTYPE html PUBLIC "a">`,
			"<script>location = '/login'</script>", "<h1>Sign in</h1><form></form>", "<br />\n<b>Deprecated</b>: a<br />\n<!doctype html>",
			"<script>location = '/login'</script><p>Wait</p>", "<h1>Sign in</h1><script>a()</script><form></form>",
		},
		rejected: {phpException, "ok" + phpException, "\nParse error: syntax error in a.php"},
		accepted: {
			"", "ok", "<p>ok</p>", "<h1>OK</h1>", `<?xml version="1.0"?><header/>`, "<Response><Body>ok</Body></Response>",
			`{"echo": "<html><br />\n<b>Fatal error</b>: a"}`, "<br />\n<b>Deprecated</b>: a<br />\nok", "stored <html>",
			`<div>Saved</div><script src="/count.js"></script>`, "<p>ok</p><script>document.write('<form>')</script>",
		},
	} {
		for _, body := range bodies {
			for _, status := range []int{http.StatusOK, http.StatusAccepted, http.StatusNonAuthoritativeInfo} {
				a := answeringHTML(t, defaultOptions(), status, body)
				if got := a.post(t.Context(), anyEvent); got.kind != want {
					t.Errorf("%d %q: got %+v, want kind %d", status, body, got, want)
				}
				if got := a.probe(t.Context()); got.kind != accepted {
					t.Errorf("%d %q: a probe may get a page, but got %+v", status, body, got)
				}
				if got := a.post(t.Context(), &receiver.Event{Body: []byte(body)}); got.kind != accepted {
					t.Errorf("%d %q: an endpoint may repeat the payload, but got %+v", status, body, got)
				}
			}
		}
	}
}
