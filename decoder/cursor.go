package decoder

import (
	"bytes"
	"encoding/binary"
)

// cursor reads one message from start to end. No other code indexes the message's bytes. The first read that goes
// beyond the message is recorded as the fault. That read and all later ones return zero values. So a caller checks for
// a fault only once, after its last read, and before it allocates memory by a length from the message.
//
// The parameter short of each read is the fault to record if the message ends too early.
type cursor struct {
	data  []byte
	off   int
	fault string
}

// left returns how many bytes have not been read, or 0 after a fault.
func (c *cursor) left() int {
	if c.fault != "" {
		return 0
	}
	return len(c.data) - c.off
}

// fail records why the message cannot be read, unless an earlier reason is recorded.
func (c *cursor) fail(fault string) {
	if c.fault == "" {
		c.fault = fault
	}
}

// bytes returns the next n bytes, which alias the message. n comes from the message and may have any value.
func (c *cursor) bytes(n uint32, short string) []byte {
	if c.fault != "" || uint64(n) > uint64(len(c.data)-c.off) {
		c.fail(short)
		return nil
	}
	end := c.off + int(n)
	b := c.data[c.off:end:end]
	c.off = end
	return b
}

func (c *cursor) uint8(short string) byte {
	if b := c.bytes(1, short); b != nil {
		return b[0]
	}
	return 0
}

func (c *cursor) uint16(short string) uint16 {
	if b := c.bytes(2, short); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (c *cursor) uint32(short string) uint32 {
	if b := c.bytes(4, short); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (c *cursor) uint64(short string) uint64 {
	if b := c.bytes(8, short); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// cstring returns the bytes up to the next NUL, and also reads the NUL.
func (c *cursor) cstring(short string) []byte {
	if c.fault != "" {
		return nil
	}
	n := bytes.IndexByte(c.data[c.off:], 0)
	if n < 0 {
		c.fail(short)
		return nil
	}
	b := c.data[c.off : c.off+n : c.off+n]
	c.off += n + 1
	return b
}

// skip skips the rest of the message.
func (c *cursor) skip() { c.off += c.left() }

// end checks that the whole message has been read.
func (c *cursor) end() {
	if c.left() > 0 {
		c.fail("trailing bytes")
	}
}
