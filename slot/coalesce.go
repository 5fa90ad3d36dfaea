package slot

import (
	"crypto/tls"
	"encoding/binary"
	"net"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

const (
	// gatherFor is the longest wait for more data in a busy stream, and so the most that it adds to a row's latency.
	gatherFor = 500 * time.Microsecond
	// gatherBytes ends the wait early.
	gatherBytes = 64 << 10
	// gatherAfter is the number of consecutive reads, each within gatherFor of the one before, that make a stream busy.
	gatherAfter = 16
	// behindFrom is how long after its commit a change must be sent for the stream to be behind. A wait then adds at most a tenth.
	behindFrom = 10 * gatherFor
)

// gather coalesces the reads of a stream that is busy and behind. A walsender sends each change separately. If each one
// were read at once, the walsender, this process and nats-server would all work row by row, which costs
// several times as much. So between two reads of such a stream, the kernel reports the socket as
// readable only when gatherBytes have arrived, or gatherFor has passed. A stream that keeps up is read at once,
// at any rate, because the wait would be most of its latency.
type gather struct {
	// raw is nil if the connection does not expose its socket.
	raw syscall.RawConn
	// last is the time of the last read.
	last time.Time
	// streak counts the consecutive reads that each came within gatherFor of the one before.
	streak int
	// sentAt is when the server sent the last change, in microseconds since postgresEpoch.
	sentAt int64
	// on is set while the socket's threshold is gatherBytes.
	on bool
}

func newGather(c net.Conn) gather {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return gather{}
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return gather{}
	}
	return gather{raw: raw}
}

// sent records the time in the header of a whole XLogData message.
func (g *gather) sent(body []byte) {
	g.sentAt = int64(binary.BigEndian.Uint64(body[wire.XLogHeader-8:])) //nolint:gosec // the protocol's times are signed
}

// heard records a read that returned data, and turns gathering on or off. committed is the commit time of the last change. Both times
// are by the server's clock, so the distance to the server does not count.
func (g *gather) heard(now, committed time.Time) {
	if time.UnixMicro(postgresEpoch+g.sentAt).Sub(committed) < behindFrom {
		g.end()
		g.streak = 0
		return
	}
	if g.raw == nil || g.on {
		return
	}
	if now.Sub(g.last) < gatherFor {
		g.streak++
	} else {
		g.streak = 0
	}
	g.last = now
	if g.streak >= gatherAfter {
		g.on = g.threshold(gatherBytes)
		g.streak = 0
	}
}

// wait blocks until gatherBytes have arrived or the connection's read deadline has passed.
func (g *gather) wait() {
	waited := false
	_ = g.raw.Read(func(uintptr) bool {
		done := waited
		waited = true
		return done
	})
}

// end makes the connection readable at the first byte again.
func (g *gather) end() {
	if g.on {
		g.threshold(1)
		g.on = false
	}
}

// threshold sets SO_RCVLOWAT, the number of bytes from which the connection counts as readable.
func (g *gather) threshold(n int) (ok bool) {
	err := g.raw.Control(func(fd uintptr) {
		ok = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, n) == nil
	})
	return ok && err == nil
}
