//go:build !race

package rawio

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// Wrap returns a connection that behaves like c. It returns c itself unless that is a TCP connection.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	return &conn{
		TCPConn: tcp,
		reads:   newDirection("read", syscall.SYS_READ, raw.Read),
		writes:  newDirection("write", syscall.SYS_WRITE, raw.Write),
	}
}

// conn replaces Read and Write of a TCP connection.
type conn struct {
	*net.TCPConn
	reads, writes *direction
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.reads.transfer(c, p)
	if n == 0 && len(p) > 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) { return c.writes.transfer(c, p) }

// direction carries out either the reads or the writes of a connection, one at a time.
type direction struct {
	// op is the name of the system call, and trap its number.
	op   string
	trap uintptr
	// repeat calls try until that returns true, and waits for the socket in between.
	repeat func() error

	// mu is held during a transfer. Its state is here, so that it allocates nothing.
	mu sync.Mutex
	// rest is the part of the caller's buffer that is not transferred yet.
	rest []byte
	// errno is the result of the last system call.
	errno syscall.Errno
}

// newDirection returns a direction that waits with Read or Write of a syscall.RawConn.
func newDirection(op string, trap uintptr, wait func(func(fd uintptr) bool) error) *direction {
	d := &direction{op: op, trap: trap}
	try := d.try
	d.repeat = func() error { return wait(try) }
	return d
}

// transfer reads into p or writes it, and returns the number of bytes. Its error is the one that package net would return for c.
func (d *direction) transfer(c net.Conn, p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rest, d.errno = p, 0
	err := d.repeat()
	n := len(p) - len(d.rest)
	d.rest = nil

	if err == nil && d.errno == 0 {
		return n, nil
	}
	if err == nil {
		err = os.NewSyscallError(d.op, d.errno)
	} else if waiting, ok := errors.AsType[*net.OpError](err); ok {
		err = waiting.Err
	}
	return n, &net.OpError{Op: d.op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// try returns false if the transfer has to wait for the socket. A read ends with its first bytes, and a write with its last.
func (d *direction) try(fd uintptr) bool {
	for len(d.rest) > 0 {
		var n uintptr
		n, _, d.errno = syscall.RawSyscall(d.trap, fd, uintptr(unsafe.Pointer(&d.rest[0])), uintptr(len(d.rest)))
		if d.errno == syscall.EINTR {
			continue
		}
		if d.errno != 0 {
			return d.errno != syscall.EAGAIN
		}

		d.rest = d.rest[n:]
		if d.trap == syscall.SYS_READ {
			break
		}
	}
	return true
}
