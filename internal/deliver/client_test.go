package deliver

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// dialHTTP2 makes an application speak HTTP/2 over pipes. Each new connection is silent for a time, and then accepts its first request.
func dialHTTP2(t *testing.T, a *Application, silence func() time.Duration) {
	const (
		settingsFrame  = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		noContentFrame = "\x00\x00\x01\x01\x05\x00\x00\x00\x01\x89"
	)
	transport := a.client.Transport.(*http.Transport)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)

	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		t.Cleanup(func() { server.Close() })
		go func() { _, _ = io.Copy(io.Discard, server) }()
		go func() { _, _ = io.WriteString(server, settingsFrame) }()
		time.AfterFunc(silence(), func() { _, _ = io.WriteString(server, noContentFrame) })
		return client, nil
	}
}

func TestDeadHTTP2ConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := mustApplication(t, defaultOptions())
		silence := 24 * time.Hour
		dialHTTP2(t, a, func() time.Duration { return silence })
		a.post(t.Context(), anyEvent)
		synctest.Wait()

		silence = time.Millisecond
		if r := a.post(t.Context(), anyEvent); r.kind != accepted {
			t.Errorf("the second request has failed too: %s", r.reason)
		}
	})
}

func TestBusyHTTP2ServerNeedNotAnswerPings(t *testing.T) {
	for _, timeout := range []time.Duration{2 * time.Second, 30 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			o := defaultOptions()
			o.Timeout = timeout
			a := mustApplication(t, o)
			dialHTTP2(t, a, func() time.Duration { return timeout - time.Second })

			if r := a.post(t.Context(), anyEvent); r.kind != accepted {
				t.Errorf("with a timeout of %s: %s", timeout, r.reason)
			}
		})
	}
}

func TestHeadersOfAnAnswerAreLimited(t *testing.T) {
	for size, want := range map[int]kind{127 << 10: accepted, 129 << 10: broken} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Large", strings.Repeat("a", size))
		}))
		t.Cleanup(server.Close)
		a := mustApplication(t, defaultOptions())
		a.client.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		}
		if r := a.post(t.Context(), anyEvent); r.kind != want || want == broken && !strings.Contains(r.quoted, "headers exceeded") {
			t.Errorf("headers of %d bytes: kind %d, want %d: %s", size, r.kind, want, r.quoted)
		}
	}
}
