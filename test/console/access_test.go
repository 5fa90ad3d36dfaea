package console_test

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// servePage serves a page with a link, and returns its address under a name. To a browser, localhost and 127.0.0.1 are two sites.
func servePage(t *testing.T, host, link string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,"><a href="%s">The console</a>`, html.EscapeString(link))
	}))
	t.Cleanup(server.Close)
	return strings.Replace(server.URL, "127.0.0.1", host, 1)
}

// follow clicks the link of a page from servePage, and returns the status of the answer.
func (b *browser) follow() int64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	defer cancel()
	answer, err := chromedp.RunResponse(ctx, chromedp.Click(chromedp.CSS("a")))
	if err != nil {
		b.Fatal(err)
	}
	return answer.Status
}

func opensFromALinkOfAnotherSite(t *testing.T, s scene) {
	base, _, _ := strings.Cut(s.address, "?")
	s.chromium.clearCookies()
	for _, link := range []string{s.address + "#parked", base + "#parked"} { // the second needs the cookie of the first
		b := s.chromium.tab(t, servePage(t, "localhost", link))
		if code := b.follow(); code != http.StatusOK {
			t.Fatalf("the link %s gets HTTP %d", link, code)
		}
		b.await(timeout, shows("parked by the bridge"))
	}
}

// givesNothingToAnotherSite tries it in a browser that is signed in. A page on another port is of the same site, so its requests have the cookie.
func givesNothingToAnotherSite(t *testing.T, s scene) {
	s.parkOrder(t, "guarded", maxMessage)
	own := s.visit(t, "#parked")
	own.await(timeout, rowOf("order/guarded"))
	row := do(own, chromedp.Evaluate[string](rowOf("order/guarded")+".querySelector('button').innerText"))
	base, _, _ := strings.Cut(s.address, "?")

	for _, host := range []string{"localhost", "127.0.0.1"} {
		b := s.chromium.tab(t, servePage(t, host, base+"api/parked/"+row))
		b.expectFailedRequests()
		statuses := b.recordStatuses()
		got := do(b, chromedp.Evaluate[[]string](fmt.Sprintf(`(async (base, row) => {
			const got = [];
			const send = (path, options) => fetch(base + path, {credentials: "include", ...options}).then((r) => r.text(), () => "").then((text) => text && got.push(text));
			for (const mode of ["cors", "no-cors"]) {
				for (const path of ["api/event?stream=OUTBOX&seq=1", "api/parked/" + row, "api/live"]) await send(path, {mode});
				for (const action of ["retry", "discard"])
					await send("api/parked", {mode, method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify({action, ids: [row]})});
			}
			return got;
		})(%q, %s)`, base, row), chromedp.EvalAwaitPromise))
		if len(got) > 0 {
			t.Errorf("a page at %s reads %q", host, got)
		}
		const requests = 10
		testkit.Eventually(t, timeout, func() bool { return len(statuses()) >= requests }, "the browser reports each answer")
		for _, code := range statuses() {
			if code != http.StatusForbidden {
				t.Errorf("a request of a page at %s gets HTTP %d", host, code)
			}
		}
		if code := b.follow(); code != http.StatusForbidden {
			t.Errorf("a link from %s to a parked row's values gets HTTP %d", host, code)
		}
	}
	s.visit(t, "#parked?row="+row).await(timeout, panelShows("Retry or discard it"))
}

// recordStatuses returns a function that lists the statuses of the answers since this call, also of those that the page may not see.
func (b *browser) recordStatuses() func() []int64 {
	b.Helper()
	var statuses []int64
	err := chromedp.Listen(b.ctx, func(event any) {
		if e, ok := event.(*network.EventResponseReceivedExtraInfo); ok && e.Headers["Content-Security-Policy"] != nil { // the console's
			b.mu.Lock()
			defer b.mu.Unlock()
			statuses = append(statuses, e.StatusCode)
		}
	})
	if err != nil {
		b.Fatal(err)
	}
	return func() []int64 {
		b.mu.Lock()
		defer b.mu.Unlock()
		return statuses
	}
}

func (b *browser) clearCookies() {
	b.Helper()
	if _, err := chromedp.Call(b.ctx, network.ClearBrowserCookies, cdp.Empty{}); err != nil {
		b.Fatal(err)
	}
}

// TestConsoleWorksBehindNginx uses the configuration in the manual.
func TestConsoleWorksBehindNginx(t *testing.T) {
	s := newSystem(t, "--host", "localhost", "--prefix", "/tidegate")
	console, err := url.Parse(s.address)
	if err != nil {
		t.Fatal(err)
	}
	manual, err := os.ReadFile("docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	location := regexp.MustCompile(`(?s)location /tidegate/ \{.*?\n\}`).FindString(string(manual))
	proxy := testkit.Nginx(t, "", strings.Replace(location, "127.0.0.1:9470", console.Host, 1))
	b := openBrowser(t, servePage(t, "127.0.0.1", "http://"+strings.Replace(proxy, "127.0.0.1", "localhost", 1)+console.RequestURI()))
	if code := b.follow(); code != http.StatusOK {
		t.Fatalf("the address gets HTTP %d", code)
	}
	b.open("Events")
	s.insertOrder(t, "1001", "OrderPaid", "{}")
	b.clickRow("order/1001")
	b.await(timeout, panelShows("Yes, it was published"))

	s.parkOrder(t, "1002", maxMessage)
	b.open("Parked")
	b.clickRow("order/1002")
	s.limitMessages(t, 10*maxMessage)
	b.expectFailedRequests() // the row's record may be gone when the panel reads it again
	do(b, chromedp.Click(".panel .actions button:first-child"))
	do(b, chromedp.Click("dialog .solid"))
	b.await(timeout, allOf(shows("1 row published"), shows("No row is parked")))

	b.open("Map")
	b.await(timeout, shows("No event with a place yet"))
}
