package rawio

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// connect returns both ends of a connection whose buffers are far smaller than large.
func connect(t *testing.T) (ours net.Conn, peer *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer listener.Close()
	dialed, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	must(t, err)
	t.Cleanup(func() { dialed.Close() })
	peer, err = listener.AcceptTCP()
	must(t, err)
	t.Cleanup(func() { peer.Close() })
	must(t, errors.Join(dialed.SetWriteBuffer(64<<10), peer.SetReadBuffer(256<<10)))
	return Wrap(dialed), peer
}

const large = 4 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBytesArriveWholeAndInOrder(t *testing.T) {
	ours, peer := connect(t)
	sent := make([]byte, large)
	_, _ = rand.Read(sent)
	go func() {
		_, _ = io.CopyN(peer, peer, large)
		peer.Close()
	}()
	written := make(chan error, 1)
	go func() {
		_, err := ours.Write(sent)
		written <- err
	}()

	echoed, err := io.ReadAll(ours) // ends only with io.EOF itself
	must(t, errors.Join(err, <-written))
	if !bytes.Equal(echoed, sent) {
		t.Errorf("%d bytes were sent, and %d others came back", len(sent), len(echoed))
	}
}

// The connection to NATS continues after such a write, so a wrong count would repeat or omit bytes.
func TestAnInterruptedWriteCountsWhatItHasSent(t *testing.T) {
	ours, peer := connect(t)
	received := make(chan int64)
	interrupted := make(chan struct{})
	go func() {
		first, _ := io.CopyN(io.Discard, peer, 1)
		_ = ours.SetWriteDeadline(time.Unix(1, 0))
		<-interrupted
		rest, _ := io.Copy(io.Discard, peer)
		received <- first + rest
	}()

	n, err := ours.Write(make([]byte, large))
	close(interrupted)
	must(t, ours.Close())
	if got := <-received; got != int64(n) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write = %d, %v, and the peer has received %d bytes", n, err, got)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	reset := func(_ net.Conn, peer *net.TCPConn) error { return errors.Join(peer.SetLinger(0), peer.Close()) }
	for _, c := range []struct {
		cause       func(ours net.Conn, peer *net.TCPConn) error
		read, write error
	}{
		{func(ours net.Conn, _ *net.TCPConn) error { return ours.SetDeadline(time.Unix(1, 0)) }, os.ErrDeadlineExceeded, os.ErrDeadlineExceeded},
		{func(ours net.Conn, _ *net.TCPConn) error { return ours.Close() }, net.ErrClosed, net.ErrClosed},
		{reset, os.NewSyscallError("read", syscall.ECONNRESET), os.NewSyscallError("write", syscall.EPIPE)},
	} {
		ours, peer := connect(t)
		must(t, c.cause(ours, peer))
		check := func(op string, call func([]byte) (int, error), cause error) {
			want := &net.OpError{Op: op, Net: "tcp", Source: ours.LocalAddr(), Addr: ours.RemoteAddr(), Err: cause}
			n, err := call(make([]byte, 1))
			got, ok := errors.AsType[*net.OpError](err)
			if n != 0 || !ok || got.Error() != want.Error() || got.Timeout() != want.Timeout() {
				t.Errorf("%s = %d, %v; want 0, %v", op, n, err, want)
			}
		}
		check("read", ours.Read, c.read)
		check("write", ours.Write, c.write)
	}
}

func TestATransferAllocatesNothing(t *testing.T) {
	ours, peer := connect(t)
	b := make([]byte, 1)
	steps := []func([]byte) (int, error){ours.Write, peer.Read, peer.Write, ours.Read}
	allocations := testing.AllocsPerRun(100, func() {
		for _, step := range steps {
			_, err := step(b)
			must(t, err)
		}
	})
	if allocations != 0 {
		t.Errorf("a round trip allocates %v times", allocations)
	}
}
