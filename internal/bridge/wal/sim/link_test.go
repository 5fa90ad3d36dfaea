package sim

import (
	"bytes"
	"net"
	"regexp"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// link is the network between one process and NATS. Writes never block, and arrive after a delay.
type link struct {
	server *server.Server

	mu    sync.Mutex
	delay time.Duration
	down  bool // connections are refused
	deaf  bool // nothing from the server arrives
	mute  bool // nothing from the client arrives
	// fuse, unless nil, is asked about each write to a stream or a bucket. If it returns true, that write and all later traffic are lost.
	fuse func(subject string) bool
	// blowsAt, unless nil, is a fuse for reads too: the client's traffic is lost from the packet on that contains these bytes.
	blowsAt []byte
	conns   []net.Conn
}

func (l *link) change(edit func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	edit()
}

func (l *link) isBlown() (blown bool) {
	l.change(func() { blown = l.mute })
	return blown
}

// cut closes all connections, with what is on its way, and refuses new ones.
func (l *link) cut() {
	l.change(func() {
		for _, c := range l.conns {
			c.Close()
		}
		l.down, l.conns = true, nil
	})
}

// heal ends all faults. Connections that may have lost bytes are closed first.
func (l *link) heal() {
	l.cut()
	l.change(func() { l.down, l.deaf, l.mute, l.fuse, l.blowsAt = false, false, false, nil, nil })
}

func (l *link) dial(string, string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil, syscall.ECONNREFUSED
	}
	far, err := l.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	client, near := net.Pipe()
	l.conns = append(l.conns, near, far)
	go l.carry(far, near, "PING\r\n", l.fromClient)
	go l.carry(near, far, "PONG\r\n", l.fromServer)
	return client, nil
}

func (l *link) fromServer(data []byte) []byte {
	if l.deaf {
		return nil
	}
	return data
}

var writeOperation = regexp.MustCompile(`H?PUB ((?:outbox|note|table|\$KV)\.\S+)`)

// fromClient returns the part of data that arrives.
func (l *link) fromClient(data []byte) []byte {
	if l.blowsAt != nil && bytes.Contains(data, l.blowsAt) {
		l.mute, l.deaf = true, true
	}
	if l.mute {
		return nil
	}
	if l.fuse != nil {
		for _, at := range writeOperation.FindAllSubmatchIndex(data, -1) {
			if l.fuse(string(data[at[2]:at[3]])) {
				l.mute, l.deaf = true, true
				return data[:at[0]]
			}
		}
	}
	return data
}

// carry copies what passes the filter, with the link's delay, until either connection is closed. The handshake, which ends with
// a word, passes at once, because the client holds a mutex during it.
func (l *link) carry(to, from net.Conn, word string, filter func([]byte) []byte) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 256)
	go func() {
		defer to.Close()
		for p := range queue {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.data); err != nil {
				from.Close()
			}
		}
	}()
	defer close(queue)
	for buffer := make([]byte, 16<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		p := packet{data: bytes.Clone(buffer[:n])}
		if word == "" {
			l.change(func() { p = packet{filter(p.data), time.Now().Add(l.delay)} })
		} else if bytes.Contains(p.data, []byte(word)) {
			word = ""
		}
		if len(p.data) > 0 {
			queue <- p
		}
	}
}

// afterWrites returns a fuse that blows at the write after the first n.
func afterWrites(n int) func(string) bool {
	return func(string) bool {
		n--
		return n < 0
	}
}
