package console_test

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	width  = 1280
	height = 800
	// timeout is how long a page may take to show what a test waits for, unless the test promises a time.
	timeout = 20 * time.Second
)

// browser is a tab of a Chromium. The test fails if a page in it opens a dialog, leaves loopback, violates its content security policy,
// or logs an error.
type browser struct {
	testing.TB
	ctx context.Context //nolint:containedctx // chromedp keeps the tab in it

	mu       sync.Mutex
	bytes    int64 // received, as compressed
	problems []string
	mayFail  bool // requests
}

// openBrowser starts Chromium (CHROMIUM, or the one on PATH) and opens a page.
func openBrowser(t testing.TB, address string) *browser {
	t.Helper()
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.ExecPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium")),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true))
	if os.Geteuid() == 0 { // Chromium does not start as root with its sandbox
		options = append(options, chromedp.NoSandbox)
	}
	allocator, end := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(end)
	return openTab(allocator, t, address)
}

// tab opens a page in another tab of the same Chromium, until t ends.
func (b *browser) tab(t testing.TB, address string) *browser {
	t.Helper()
	return openTab(b.ctx, t, address)
}

func openTab(parent context.Context, t testing.TB, address string) *browser {
	t.Helper()
	b := &browser{TB: t}
	var closeTab context.CancelFunc
	b.ctx, closeTab = chromedp.NewContext(parent, chromedp.WithListener(b.watch))
	t.Cleanup(func() {
		if err := chromedp.Cancel(b.ctx); err != nil {
			t.Error(err)
		}
		closeTab()
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, fault := range b.problems {
			t.Error(fault)
		}
	})
	if err := chromedp.Do(b.ctx); err != nil { // the browser lives as long as the context of its first call
		t.Fatal(err)
	}
	do(b, chromedp.EmulateViewport(width, height))
	do(b, chromedp.Navigate(address))
	return b
}

// watch records what no page of the console may do.
func (b *browser) watch(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	fault := func(format string, args ...any) { b.problems = append(b.problems, fmt.Sprintf(format, args...)) }
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if !local(e.Request.URL) {
			fault("the page requests %s", e.Request.URL)
		}
	case *network.EventLoadingFinished:
		b.bytes += int64(e.EncodedDataLength)
	case *page.EventJavascriptDialogOpening:
		fault("the page opens a dialog: %s", e.Message)
		go func() { _, _ = chromedp.Call(b.ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{}) }() // else the page waits
	case *runtime.EventExceptionThrown:
		fault("exception in the page: %s", values([]*runtime.RemoteObject{e.ExceptionDetails.Exception}))
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeAssert {
			fault("the page logs an error: %s", values(e.Args))
		}
	case *log.EventEntryAdded: // violations of the policy among them
		expected := b.mayFail && (e.Entry.Source == log.EntrySourceNetwork || e.Entry.Category == log.EntryCategoryCors)
		if e.Entry.Level == log.EntryLevelError && !expected {
			fault("error in the page: %s %s", e.Entry.Text, e.Entry.URL)
		}
	}
}

// expectFailedRequests keeps a failed request from failing the test.
func (b *browser) expectFailedRequests() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mayFail = true
}

func values(args []*runtime.RemoteObject) string {
	var list []string
	for _, a := range args {
		list = append(list, cmp.Or(string(a.Value), a.Description))
	}
	return strings.Join(list, " ")
}

// local reports whether a request for the address stays on this machine.
func local(address string) bool {
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	if u.Host == "" {
		return u.Scheme == "data" || u.Scheme == "blob" || u.Scheme == "about"
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return err == nil && ip.IsLoopback() || u.Hostname() == "localhost"
}

func (b *browser) bytesReceived() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

// do carries out an action in the tab and returns its result.
func do[T any](b *browser, action chromedp.Action[T]) T {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.Fatal(err)
	}
	return result
}

// text returns what the page shows.
func (b *browser) text() string {
	b.Helper()
	return do(b, chromedp.Evaluate[string]("document.body.innerText"))
}

// eval evaluates a condition in the page.
func (b *browser) eval(condition string) bool {
	b.Helper()
	return do(b, chromedp.Evaluate[bool]("Boolean("+condition+")"))
}

// run runs statements in the page.
func (b *browser) run(script string) {
	b.Helper()
	do(b, chromedp.Evaluate[chromedp.Void]("{"+script+"}"))
}

// await waits until a condition holds in the page, and returns how long that took.
func (b *browser) await(within time.Duration, condition string) time.Duration {
	b.Helper()
	begin := time.Now()
	deadline := begin.Add(within)
	testkit.Eventually(b, within+timeout, func() bool {
		if b.eval(condition) {
			return true
		}
		if time.Now().After(deadline) {
			b.Fatalf("not within %v: %s; the page shows:\n%s", within, condition, b.text())
		}
		return false
	}, "%s", condition)
	return time.Since(begin)
}
