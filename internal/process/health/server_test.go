package health

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"
)

// serve runs a server on address until the test ends and returns where it listens.
func serve(t *testing.T, address string) string {
	t.Helper()
	s, err := Listen(address, Routes(NewRegistry(), NewHealth(time.Second), func() any { return "fine" }))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	_, port, err := net.SplitHostPort(s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	return "127.0.0.1:" + port
}

func dial(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func get(t *testing.T, address, host string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/status", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

func TestIdleConnectionsAreLimitedAndDoNotBlockProbes(t *testing.T) {
	address := serve(t, "127.0.0.1:0")
	var idle []net.Conn
	for range 2 * maxConnections {
		c := dial(t, address)
		if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		idle = append(idle, c)
	}
	if status := get(t, address, address); status != http.StatusOK {
		t.Errorf("a probe gets HTTP %d", status)
	}
	deadline := time.Now().Add(5 * time.Second)
	for i, c := range idle[:maxConnections] {
		if err := c.SetReadDeadline(deadline); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("connection %d of %d is still open", i+1, len(idle))
		}
	}
}

// A web page could otherwise read a loopback listener through its own host name, resolved to 127.0.0.1 (DNS rebinding).
func TestLoopbackListenerRejectsForeignHostNames(t *testing.T) {
	address := serve(t, "127.0.0.1:0")
	_, port, _ := net.SplitHostPort(address)
	for host, want := range map[string]int{
		address: http.StatusOK, "localhost:" + port: http.StatusOK, "[::1]:" + port: http.StatusOK, "localhost": http.StatusOK,
		"evil.example:" + port: http.StatusForbidden, "evil.example": http.StatusForbidden, "localhost.evil.example:" + port: http.StatusForbidden,
	} {
		if got := get(t, address, host); got != want {
			t.Errorf("Host %s: %d, want %d", host, got, want)
		}
	}
	everywhere := serve(t, ":0")
	if got := get(t, everywhere, "tidegate.example:9464"); got != http.StatusOK {
		t.Errorf("a listener on every interface answers a request by host name with HTTP %d", got)
	}
}
