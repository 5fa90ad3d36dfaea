package deliver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReasonHasNoValueOfAHeader(t *testing.T) {
	o := withHeaders(
		"X-Short: s3cret", `X-Long: s3cret & "more"`, "X-Region: eu", "X-Version: 1", "X-Forwarded-Proto: https",
		"Cookie: a=first-cookie; b=second-cookie", "Authorization: Basic YTpodW50ZXIy",
	)
	for body, want := range map[string]string{
		`bad s3cret & "more"`:                       "bad [hidden]",
		`"s3cret \u0026 \"more\""`:                  `"[hidden]"`,
		"s3cret%20%26%20%22more%22":                 "[hidden]",
		"bad s3cret &amp; &quot;more&quot;":         "bad [hidden]",
		"<h1>s3cret &#38; &#x22;more&#x22;</h1>":    "[hidden]",
		"no session second-cookie":                  "no session [hidden]",
		"YTpodW50ZXIy is a:hunter2":                 "[hidden] is a:[hidden]",
		"<h1>no queue in eu for 17, version 1</h1>": "no queue in [hidden] for 17, version [hidden]",
		"see https://app.example":                   "see https://app.example",
	} {
		a := answeringHTML(t, o, http.StatusBadRequest, body)
		if got := a.post(t.Context(), anyEvent).quoted; got != "POST got 400 Bad Request: "+want {
			t.Errorf("%q becomes %q, want %q", body, got, want)
		}
	}
}

func TestRedirectShowsWhereItLeads(t *testing.T) {
	const (
		correct = " (no redirect is followed: correct --to)"
		forward = " (no redirect is followed: add --header 'X-Forwarded-Proto: https', or correct --to)"
		secure  = "https://127.0.0.1/events"
	)

	for _, c := range []struct {
		options        Options
		location, want string
	}{
		{defaultOptions(), secure, secure + forward},
		{defaultOptions(), "/events/", "http://127.0.0.1:8080/events/" + correct},
		{defaultOptions(), "https://me:pw@login.example/in;jsessionid=1?key=2#3", "https://login.example/in" + correct},
		{defaultOptions(), "/a%0A%1Bb", "http://127.0.0.1:8080/a b" + correct},
		{withHeaders("X-Forwarded-Proto: https", "X-Version: 1"), secure, secure + correct},
		{withHeaders("Host: app.example"), "https://app.example/events", "https://[hidden]/events" + forward},
		{withHeaders("X-Key: s3 cret"), "/in/s3%20cret", "http://127.0.0.1:8080/in/[hidden]" + correct},
	} {
		a := mustApplication(t, c.options)
		a.client.Transport = handlerTransport(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", c.location)
			w.WriteHeader(http.StatusFound)
			_, _ = w.Write([]byte("Redirecting to " + c.location))
		})
		if got := a.post(t.Context(), anyEvent).quoted; got != "POST got 302 Found to "+c.want {
			t.Errorf("%s: the reason is %q, want %q", c.location, got, c.want)
		}
	}
}

func TestOnlyTheQuotedReasonHasTheTextOfAnAnswer(t *testing.T) {
	const private = "ada@example.org"
	for name, answer := range map[string]string{
		"a rejection":    "HTTP/1.1 422 No\r\n\r\n" + private,
		"a refusal":      "HTTP/1.1 503 " + private + "\r\n\r\n" + private,
		"a page":         "HTTP/1.1 200 OK\r\n\r\n<title>" + private,
		"a redirect":     "HTTP/1.1 303 See\r\nLocation: /users/" + private + "\r\n\r\n",
		"no status line": private + "\r\n",
		"a bad header":   "HTTP/1.1 200 OK\r\n" + private + "\r\n\r\n",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = io.WriteString(conn, answer)
				conn.Close()
			}
		}))
		o := defaultOptions()
		o.URL = server.URL
		got := mustApplication(t, o).post(t.Context(), anyEvent)
		server.Close()

		if got.reason == "" || strings.Contains(got.reason, private) || !strings.Contains(got.quoted, private) {
			t.Errorf("%s: the reason is %q, and quoted %q", name, got.reason, got.quoted)
		}
	}
}
