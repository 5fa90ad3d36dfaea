package poller_test

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// tripwire pauses a link when a text is first written to it.
type tripwire struct {
	link    *testkit.Proxy
	text    []byte
	mu      sync.Mutex
	seen    []byte
	tripped atomic.Bool
	deaf    bool // the link is not paused, but the server's answers are lost from then on
}

func (w *tripwire) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen = append(w.seen[max(0, len(w.seen)-len(w.text)):], p...) // the text may come in two writes
	if bytes.Contains(w.seen, w.text) && !w.tripped.Load() {
		if !w.deaf {
			w.link.Pause()
		}
		w.tripped.Store(true)
	}
	return len(p), nil
}

func (w *tripwire) forward(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", w.link.Address())
	if err != nil {
		return
	}
	defer server.Close()
	if tcp, ok := server.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // as the bridge does
	}
	go func() {
		defer client.Close()
		data := make([]byte, 32<<10)
		for n, err := server.Read(data); err == nil; n, err = server.Read(data) {
			if !w.deaf || !w.tripped.Load() {
				_, _ = client.Write(data[:n])
			}
		}
	}()
	_, _ = io.Copy(io.MultiWriter(w, server), client)
}

// startUntil starts a bridge, and returns when it sends a text to NATS. Its link is paused then, before the text has passed.
func (e *pollEnv) startUntil(config, text string) (*bridge, *testkit.Proxy) {
	e.t.Helper()
	w := &tripwire{link: testkit.NewProxy(e.t, e.NATS.Address()), text: []byte(text)}
	return e.startBehind(config, w), w.link
}

// startBehind starts a bridge, and returns when it has tripped w.
func (e *pollEnv) startBehind(config string, w *tripwire) *bridge {
	e.t.Helper()
	front, err := net.Listen("tcp", "127.0.0.1:0")
	noError(e.t, err)
	e.t.Cleanup(func() { _ = front.Close() })
	go func() {
		for client, err := front.Accept(); err == nil; client, err = front.Accept() {
			go w.forward(client)
		}
	}()
	b := e.start(strings.Replace(e.fill(config), e.NATS.Address(), front.Addr().String(), 1))
	e.t.Cleanup(w.link.Resume)
	testkit.Eventually(e.t, 30*time.Second, w.tripped.Load, "the bridge sends %q", w.text)
	return b
}

// An instance loses its locks while its link to NATS is silent. Another one publishes the rows, and the duplicate window passes
// before the link delivers again.
func TestBatchThatHasLostItsLocksStoresNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		at             string
		silentPostgres bool
	}{
		"before it sends":          {at: strings.TrimSuffix(parking.PollKey("app", "public.outbox", 0), "0")},
		"with a message in flight": {at: "outbox.order.a", silentPostgres: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t)
			e.Insert("a", 1, 10)
			direct := e.role.URL
			postgres, through := testkit.ProxyURL(t, direct)
			e.role.URL = through
			_, link := e.startUntil(pollConfig, c.at)
			e.role.URL = direct
			silent := time.Now()
			if c.silentPostgres {
				postgres.Pause()
			}
			testkit.Exec(t, e.URL, `SELECT pg_terminate_backend(pid) FROM pg_locks
 WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`)
			e.Insert("a", 2, 10)
			other := e.start(pollConfig + "poll: {batch: 1}\n")
			e.wantUnpublished("")
			e.Insert("a", 3, 10)
			e.wantUnpublished("")
			noError(t, other.stop())
			e.waitForDuplicateWindow()
			testkit.Eventually(t, 10*time.Second, func() bool { return time.Since(silent) > 3*time.Second }, "the lease is over")
			passed := link.Passed()
			link.Resume()
			testkit.Eventually(t, time.Minute, func() bool { return link.Passed() > passed }, "the link delivers again")
			postgres.Resume()
			e.Insert("a", 4, 10)
			e.wantUnpublished("")
			if got := e.Events("a"); got != "1 2 3 4" {
				t.Errorf("the stream has events %s", got)
			}
		})
	}
}

// The application updates a row while it is published. The others are marked, and this one is found in the stream.
func TestRestOfAPartlyMarkedBatchIsStoredOnce(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	for n := 1; n <= 3; n++ {
		e.Insert("a", n, 10)
	}
	holder := testkit.Connect(t, e.URL)
	_, err := holder.Exec(t.Context(), "BEGIN; UPDATE outbox SET payload = payload WHERE event_type = '2'")
	noError(t, err)
	e.start(pollConfig)
	e.WantEvents("a", "1 2 3")
	e.waitForDuplicateWindow()
	_, err = holder.Exec(t.Context(), "COMMIT")
	noError(t, err)
	e.wantUnpublished("")
	e.WantEvents("a", "1 2 3")
}
