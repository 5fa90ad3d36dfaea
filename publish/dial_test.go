package publish

import (
	"bytes"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// The peer reads nothing until the connection is closed, as on a network that recovers too late.
func TestClosingAConnectionDiscardsUnsentData(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	conn, err := newDialer(5*time.Second, 100*time.Millisecond, nil).Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	peer, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = peer.Close() }()
	var written int64
	for piece := make([]byte, pieceSize); err == nil; {
		var n int
		n, err = conn.Write(piece)
		written += int64(n)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	read, err := io.Copy(io.Discard, peer)
	if err == nil || read >= written {
		t.Fatalf("%d of %d bytes were delivered, and then %v", read, written, err)
	}
}

// slowPeer accepts a piece in each write, and lets a larger write time out.
type slowPeer struct {
	net.Conn
	got []byte
}

func (*slowPeer) SetWriteDeadline(time.Time) error { return nil }
func (*slowPeer) Close() error                     { return nil }

func (p *slowPeer) Write(data []byte) (int, error) {
	if len(data) > pieceSize {
		p.got = append(p.got, data[:100]...)
		return 100, os.ErrDeadlineExceeded
	}
	p.got = append(p.got, data...)
	return len(data), nil
}

func TestASlowPeerGetsALargeWriteInPieces(t *testing.T) {
	peer, data := &slowPeer{}, bytes.Repeat([]byte("1234567"), gulpSize)
	if n, err := (&guarded{Conn: peer, limit: time.Second}).Write(data); n != len(data) || err != nil || !bytes.Equal(peer.got, data) {
		t.Errorf("%d of %d bytes are written, and the peer has %d: %v", n, len(data), len(peer.got), err)
	}
}

func TestTheFenceStopsALargeWriteHalfway(t *testing.T) {
	peer := &slowPeer{}
	fence := func() error {
		if len(peer.got) > 0 {
			return io.ErrClosedPipe
		}
		return nil
	}

	if n, err := (&guarded{Conn: peer, fence: fence}).Write(make([]byte, 2*gulpSize)); err == nil || n > gulpSize {
		t.Errorf("%d bytes are written: %v", n, err)
	}
}
