package testkit_test

import (
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// echo starts a server that returns what it receives. closed gets a value for each connection that has ended.
func echo(t *testing.T) (address string, closed <-chan error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	ended := make(chan error, 10)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				_, err := io.Copy(conn, conn)
				conn.Close()
				ended <- err
			}()
		}
	}()
	return listener.Addr().String(), ended
}

func dial(t *testing.T, p *testkit.Proxy) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", p.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// answer sends a word and returns the reply that arrives within wait.
func answer(conn net.Conn, word string, wait time.Duration) (string, error) {
	if _, err := io.WriteString(conn, word); err != nil {
		return "", err
	}
	if err := conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return "", err
	}
	reply := make([]byte, len(word))
	n, err := io.ReadFull(conn, reply)
	return string(reply[:n]), err
}

func wantAnswer(t *testing.T, conn net.Conn) {
	t.Helper()
	if reply, err := answer(conn, "hello", 10*time.Second); err != nil || reply != "hello" {
		t.Fatalf("%q, %v", reply, err)
	}
}

func TestProxyCutsConnectionsAndAcceptsNewOnes(t *testing.T) {
	address, closed := echo(t)
	p := testkit.NewProxy(t, address)
	conn := dial(t, p)
	wantAnswer(t, conn)
	p.Cut()
	if _, err := answer(conn, "hello", 10*time.Second); !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
		t.Errorf("a cut connection: %v", err)
	}
	if err := <-closed; err == nil {
		t.Error("the server got an orderly close")
	}
	wantAnswer(t, dial(t, p))
	p.Close()
	if err := <-closed; err != nil {
		t.Errorf("after Close, the server got %v", err)
	}
	p.Refuse()
	if conn, err := net.Dial("tcp", p.Address()); err == nil { // otherwise it was reset before the call returned
		if _, err := answer(conn, "hello", 10*time.Second); err == nil {
			t.Error("a refused connection got a reply")
		}
		conn.Close()
	}
	p.Heal()
	wantAnswer(t, dial(t, p))
}

func TestHalfOpenConnectionsStayOpenAndSilent(t *testing.T) {
	testkit.Long(t)
	address, closed := echo(t)
	p := testkit.NewProxy(t, address)
	old := dial(t, p)
	wantAnswer(t, old)
	p.Swallow()
	wantSilence(t, old)
	wantSilence(t, dial(t, p))
	p.Heal()
	wantSilence(t, old)
	wantAnswer(t, dial(t, p))
	old.Close()
	select {
	case err := <-closed:
		t.Errorf("the server noticed that the client has closed its connection: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
}

func wantSilence(t *testing.T, conn net.Conn) {
	t.Helper()
	var timeout net.Error
	if reply, err := answer(conn, "hello", 100*time.Millisecond); !errors.As(err, &timeout) || !timeout.Timeout() {
		t.Errorf("%q, %v", reply, err)
	}
}

func TestPausedConnectionDeliversAfterResume(t *testing.T) {
	testkit.Long(t)
	address, _ := echo(t)
	p := testkit.NewProxy(t, address)
	conn := dial(t, p)
	p.Pause()
	wantSilence(t, conn)
	p.Resume()
	wantAnswer(t, conn)
}

func TestDataOfAClientResetDuringAPauseIsDiscarded(t *testing.T) {
	testkit.Long(t)
	address, closed := echo(t)
	p := testkit.NewProxy(t, address)
	conn := dial(t, p)
	p.Pause()
	wantSilence(t, conn)
	if err := errors.Join(conn.(*net.TCPConn).SetLinger(0), conn.Close()); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, p.HasDeadLink, "the reset reaches the proxy")
	p.Resume()
	select {
	case err := <-closed:
		t.Errorf("the server noticed that the client has closed its connection: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	if n := p.Passed(); n != 0 {
		t.Errorf("%d chunks were forwarded", n)
	}
}

func TestSlowProxyAddsLatencyAndLimitsThroughput(t *testing.T) {
	testkit.Long(t)
	address, _ := echo(t)
	p := testkit.NewProxy(t, address)
	conn := dial(t, p)
	wantAnswer(t, conn)
	took := func(word string) time.Duration {
		began := time.Now()
		if reply, err := answer(conn, word, 20*time.Second); err != nil || reply != word {
			t.Fatalf("%d bytes, %v", len(reply), err)
		}
		return time.Since(began)
	}
	p.Slow(200*time.Millisecond, 0)
	if d := took("hello"); d < 400*time.Millisecond {
		t.Errorf("the round trip took %v", d)
	}
	p.Slow(0, 100_000)
	if d := took(strings.Repeat("x", 50_000)); d < 500*time.Millisecond {
		t.Errorf("50 kB at 100 kB/s took %v", d)
	}
	p.Slow(0, 0)
	wantAnswer(t, conn)
}
