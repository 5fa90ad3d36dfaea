package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

const square = `{"outbox": "public.feature_outbox", "geometry": {"type": "Polygon", "coordinates": [[[13.3, 52.4], [13.4, 52.4], [13.4, 52.5], [13.3, 52.4]]]}}`

func TestOnlyTheConsolesOwnPageMaySendRequests(t *testing.T) {
	cfg := load(t, "postgres://127.0.0.1:1/none", "nats://127.0.0.1:1")
	b := open(t, cfg, console.Options{Prefix: "/tidegate", Host: "ops.example"})
	at, _ := url.Parse(b.base)
	cookies := b.Jar.Cookies(at)
	if len(cookies) != 1 || !strings.HasPrefix(cookies[0].Name, "tidegate-console-") {
		t.Fatalf("the printed address sets the cookies %v", cookies)
	}
	for name, c := range map[string]struct {
		change func(*http.Request)
		code   int
	}{
		"its own page":             {func(*http.Request) {}, http.StatusOK},
		"a proxy without a prefix": {func(r *http.Request) { r.URL.Path = "/api/area" }, http.StatusOK},
		"a proxy": {func(r *http.Request) {
			r.Host = "ops.example"
			r.Header.Set("Origin", "https://ops.example")
		}, http.StatusOK},
		"no Origin, same site":  {func(r *http.Request) { r.Header.Del("Origin"); r.Header.Set("Sec-Fetch-Site", "same-origin") }, http.StatusOK},
		"no cookie":             {func(r *http.Request) { r.Header.Del("Cookie") }, http.StatusForbidden},
		"a wrong cookie":        {func(r *http.Request) { r.Header.Set("Cookie", cookies[0].Name+"=guess") }, http.StatusForbidden},
		"a foreign host":        {func(r *http.Request) { r.Host = "evil.example" }, http.StatusForbidden},
		"a foreign origin":      {func(r *http.Request) { r.Header.Set("Origin", "https://evil.example") }, http.StatusForbidden},
		"another port's origin": {func(r *http.Request) { r.Header.Set("Origin", "http://127.0.0.1:1") }, http.StatusForbidden},
		"a sandboxed origin":    {func(r *http.Request) { r.Header.Set("Origin", "null") }, http.StatusForbidden},
		"no Origin at all":      {func(r *http.Request) { r.Header.Del("Origin") }, http.StatusForbidden},
		"a form post":           {func(r *http.Request) { r.Header.Set("Content-Type", "text/plain") }, http.StatusUnsupportedMediaType},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.base+"api/area", strings.NewReader(square))
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("Origin", b.origin)
			r.AddCookie(cookies[0])
			c.change(r)
			answer, err := http.DefaultClient.Do(r) // without the browser's cookies
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			if answer.StatusCode != c.code {
				t.Errorf("HTTP %d, want %d", answer.StatusCode, c.code)
			}
			if answer.Header.Get("Content-Security-Policy") == "" || answer.Header.Get("Cache-Control") != "no-store" {
				t.Errorf("the headers are %v", answer.Header)
			}
		})
	}
}

func TestListeningOnEveryAddressRequiresAHostName(t *testing.T) {
	cfg := load(t, "postgres://127.0.0.1:1/none", "nats://127.0.0.1:1")
	if _, err := console.New(cfg, console.Options{Listen: "0.0.0.0:0"}); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "--host") {
		t.Errorf("listening on every address without --host: %v", err)
	}
}
