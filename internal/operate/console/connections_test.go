package console_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// dial opens a connection, and sends the beginning of a request. closed is incremented when the console has closed it.
func (b *browser) dial(t *testing.T, request string, closed *atomic.Int32) {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(b.origin, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, conn)
		closed.Add(1)
	}()
}

// wantStream fails unless the page gets a status that was read from now on.
func wantStream(t *testing.T, p *page) {
	t.Helper()
	now := time.Now()
	for p.lines.Scan() {
		rest, _ := strings.CutPrefix(p.lines.Text(), `data: {"at":"`)
		text, _, _ := strings.Cut(rest, `"`)
		if at, err := time.Parse(time.RFC3339Nano, text); err == nil && at.After(now) {
			return
		}
	}
	t.Fatal("the stream of the open page has ended:", p.lines.Err())
}

func TestSurplusConnectionsAreClosedButNotThoseOfOpenPages(t *testing.T) {
	b := open(t, load(t, "postgres://127.0.0.1:1/none", "nats://127.0.0.1:1"), console.Options{})
	watching := b.watch(t)
	var closed atomic.Int32
	for range 200 { // after their answers, they are idle
		b.dial(t, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", &closed)
	}
	testkit.Eventually(t, 10*time.Second, func() bool { return closed.Load() >= 200-128 }, "at most 128 connections stay")
	wantStream(t, watching)

	for range 63 {
		b.watch(t)
	}
	answer, err := b.Get(b.base + "api/live")
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("page 65 gets HTTP %d", answer.StatusCode)
	}
	if code := b.call(t, "api/consumers", nil, new(any)); code != http.StatusOK {
		t.Errorf("a request of an open page gets HTTP %d", code)
	}
}

func TestUnfinishedBodyTimesOutButAnOpenPageDoesNot(t *testing.T) {
	testkit.Long(t)
	b := open(t, load(t, "postgres://127.0.0.1:1/none", "nats://127.0.0.1:1"), console.Options{})
	watching := b.watch(t)
	at, _ := url.Parse(b.base)
	var closed atomic.Int32
	for _, cookie := range []string{b.Jar.Cookies(at)[0].String(), "none=1"} {
		const request = "POST /api/area HTTP/1.1\r\nHost: %s\r\nOrigin: %s\r\nCookie: %s\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{"
		b.dial(t, fmt.Sprintf(request, at.Host, b.origin, cookie), &closed)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return closed.Load() == 2 }, "both connections are closed")
	wantStream(t, watching)
}
