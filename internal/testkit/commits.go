package testkit

import (
	"bytes"
	"sync"
)

// CommitFault is what happens to a COMMIT on its way to PostgreSQL. In each case the client's connection is cut, so the
// outcome is unknown to the client.
type CommitFault int

// The faults.
const (
	CommitLost      CommitFault = iota // the server never receives it
	CommitReplyLost                    // the server commits, but its reply is lost
	CommitLate                         // the server receives it only after Release
)

// CommitCut makes one COMMIT fail. Its methods may be called from any goroutine.
type CommitCut struct {
	fault     CommitFault
	statement []byte
	happened  chan struct{}
	release   chan struct{}
	releasing sync.Once

	mu       sync.Mutex
	open     map[*link]bool // links whose transaction contains the statement
	tails    map[*link][]byte
	awaiting *link // has sent the COMMIT whose reply is to be lost
	over     bool
}

// CutCommit makes one COMMIT fail: the next one of a transaction in which a client has sent text. Clients must send the
// text of their statements, not the names of prepared ones.
func (p *Proxy) CutCommit(fault CommitFault, text string) *CommitCut {
	c := &CommitCut{
		fault: fault, statement: []byte(text), happened: make(chan struct{}), release: make(chan struct{}),
		open: map[*link]bool{}, tails: map[*link][]byte{},
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	cuts := []*CommitCut{c}
	if before := p.cuts.Load(); before != nil {
		cuts = append(cuts, *before...)
	}
	p.cuts.Store(&cuts)
	return c
}

// Happened reports whether the client's connection was cut.
func (c *CommitCut) Happened() bool {
	select {
	case <-c.happened:
		return true
	default:
		return false
	}
}

// Release forwards a late COMMIT to the server. It may be called repeatedly, and does nothing for the other faults.
func (c *CommitCut) Release() { c.releasing.Do(func() { close(c.release) }) }

// query returns a statement as a client sends it in the simple protocol.
func query(sql string) []byte {
	return append([]byte{'Q', 0, 0, 0, byte(4 + len(sql) + 1)}, sql+"\x00"...)
}

// commits reports whether data has a COMMIT: alone, in a pipeline, or among other statements.
func commits(data []byte) bool {
	return bytes.Equal(data, query("commit")) || bytes.Contains(data, []byte("\x00commit\x00")) || bytes.Contains(data, []byte("; commit;"))
}

// sent inspects what a client sends, and reports whether the server should receive it.
func (c *CommitCut) sent(l *link, data []byte) bool {
	switch {
	case !c.follow(l, data):
		return true
	case c.fault == CommitLost:
		close(c.happened) // before the client can notice
		l.reset()
		return false
	case c.fault == CommitLate:
		close(c.happened)
		resetOne(l.client)
		select {
		case <-c.release:
		case <-l.over:
		}
	}
	return true
}

// follow reports whether data is the COMMIT to cut.
func (c *CommitCut) follow(l *link, data []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.over:
		return false
	case bytes.Equal(data, query("rollback")):
		delete(c.open, l)
		return false
	case c.open[l] && commits(data):
		c.over = true
		if c.fault == CommitReplyLost {
			c.awaiting = l
		}
		return true
	}
	window := append(c.tails[l], data...)
	if bytes.Contains(window, c.statement) {
		c.open[l], window = true, nil
	}
	c.tails[l] = window[max(0, len(window)-len(c.statement)+1):]
	return false
}

// answered inspects a reply of the server, and reports whether the client should receive it.
func (c *CommitCut) answered(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaiting != l {
		return true
	}
	c.awaiting = nil
	close(c.happened)
	l.reset()
	return false
}
