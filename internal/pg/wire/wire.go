// Package wire splits the byte stream of a replication connection into protocol messages.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// ErrMalformed ends a stream whose bytes are not valid protocol messages.
var ErrMalformed = errors.New("read replication stream: malformed message")

const (
	baseBuffer = 256 << 10 // initial size of the read buffer
	minRead    = 64 << 10  // least room for a read; less would stall TCP on fast links
	prefixLen  = 64 << 10  // bytes kept of a message above the limit
	maxControl = 1 << 20   // longest message other than CopyData
	headerLen  = 5         // type and length
	keepalive  = 1 + 2*8 + 1
)

// copyData is the type of the messages that carry the replication stream.
const copyData = 'd'

// XLogHeader is the length of an XLogData message before its payload.
const XLogHeader = 1 + 3*8

// Message is one protocol message. Its body aliases the read buffer, and is valid until the next Fill or Shrink.
type Message struct {
	Kind byte
	Body []byte
	// Size is the length of the whole body, also if it was cut.
	Size int
	// Cut is set if Body is only a prefix. The rest is dropped.
	Cut bool
}

// Reader splits a byte stream into protocol messages without copying them. Of a CopyData message
// whose body is longer than limit, it returns a prefix and drops the rest as it arrives.
type Reader struct {
	// buf is the buffer in use. It is base, the initial one, unless a message needed more room.
	buf, base []byte
	// The unread bytes are buf[r:w].
	r, w int
	// skip counts the bytes that are still to be dropped.
	skip int
	// limit is the length of the longest CopyData body that is buffered whole.
	limit int
	// large is set if base would have been too small at some time since the last Shrink.
	large bool
}

// NewReader returns a Reader that buffers CopyData messages of up to limit bytes.
func NewReader(limit int) *Reader {
	base := make([]byte, baseBuffer)
	return &Reader{buf: base, base: base, limit: limit}
}

// Next returns the next complete message. ok is false if more bytes are needed.
func (r *Reader) Next() (m Message, ok bool, err error) {
	r.drop()
	have := r.w - r.r
	if r.skip > 0 || have < headerLen {
		return Message{}, false, nil
	}
	kind, size, err := r.header()
	if err != nil {
		return Message{}, false, err
	}
	if !r.holds(kind, size) {
		return r.prefix(kind, size)
	}
	if have < headerLen+size {
		return Message{}, false, nil
	}
	from := r.r + headerLen
	r.r = from + size
	return Message{Kind: kind, Body: r.buf[from:r.r:r.r], Size: size}, true, nil
}

// header returns the type and the body length of the message at r.
func (r *Reader) header() (kind byte, size int, err error) {
	kind = r.buf[r.r]
	n := binary.BigEndian.Uint32(r.buf[r.r+1:])
	// The length is a signed 32-bit number that includes its own four bytes.
	impossible := n < 4 || n > 1<<31-1
	if impossible || (kind != copyData && n > maxControl) {
		return 0, 0, fmt.Errorf("%w: type %q of %d bytes", ErrMalformed, kind, n)
	}
	return kind, int(n) - 4, nil
}

// holds reports whether a message is short enough to be buffered whole.
func (r *Reader) holds(kind byte, size int) bool { return kind != copyData || size <= r.limit }

// prefix returns the beginning of a message that is too long to buffer. The rest will be dropped.
func (r *Reader) prefix(kind byte, size int) (Message, bool, error) {
	keep := min(size, prefixLen)
	if r.w-r.r < headerLen+keep {
		return Message{}, false, nil
	}
	from := r.r + headerLen
	r.r = from + keep
	r.skip = size - keep
	return Message{Kind: kind, Body: r.buf[from:r.r:r.r], Size: size, Cut: true}, true, nil
}

// Rest returns the bytes of a cut message that have arrived since its prefix or the last call, before Next or Fill drops them. They
// are valid like a Message.
func (r *Reader) Rest() []byte {
	rest := r.buf[r.r:min(r.r+r.skip, r.w)]
	r.drop()
	return rest
}

// drop discards the buffered part of the bytes to be skipped.
func (r *Reader) drop() {
	n := min(r.skip, r.w-r.r)
	r.skip -= n
	r.r += n
	if r.r == r.w {
		r.r, r.w = 0, 0
	}
}

// Fill reads from src once. It invalidates every message returned before.
func (r *Reader) Fill(src io.Reader) (int, error) {
	r.drop()
	r.room()
	n, err := src.Read(r.buf[r.w:])
	r.w += n
	return n, err
}

// room makes space after the unread bytes: at least minRead, and enough for the rest of the message that begins there.
func (r *Reader) room() {
	have := r.w - r.r
	want := have + minRead
	if r.skip == 0 && have >= headerLen {
		if kind, size, err := r.header(); err == nil && r.holds(kind, size) {
			want = max(want, headerLen+size)
		}
	}
	r.large = r.large || want > len(r.base)
	switch {
	case r.r+want <= len(r.buf):
		return
	case want <= len(r.buf):
		copy(r.buf, r.buf[r.r:r.w])
	default:
		r.grow(want)
	}
	r.r, r.w = 0, have
}

// grow moves the unread bytes into a larger buffer. It doubles the size until want fits, but stays
// within what one message can need.
func (r *Reader) grow(want int) {
	size := len(r.buf)
	for size < want {
		size *= 2
	}
	size = max(want, min(size, headerLen+r.limit+minRead))
	buf := make([]byte, size)
	copy(buf, r.buf[r.r:r.w])
	r.buf = buf
}

// Shrink goes back to the initial buffer if no longer message arrived since the last call. It invalidates every message.
func (r *Reader) Shrink() {
	idle := !r.large
	r.large = false
	have := r.w - r.r
	grown := len(r.buf) > len(r.base)
	fitsBase := have+minRead <= len(r.base)
	if idle && grown && fitsBase {
		copy(r.base, r.buf[r.r:r.w])
		r.buf = r.base
		r.r, r.w = 0, have
	}
}

// XLogData returns the LSN and the payload of an XLogData message.
func XLogData(body []byte) (walStart decoder.LSN, data []byte, err error) {
	if len(body) < XLogHeader {
		return 0, nil, fmt.Errorf("%w: XLogData of %d bytes", ErrMalformed, len(body))
	}
	return decoder.LSN(binary.BigEndian.Uint64(body[1:])), body[XLogHeader:], nil
}

// Keepalive returns the WAL end of a primary keepalive message, and whether the server wants a reply.
func Keepalive(body []byte) (walEnd decoder.LSN, reply bool, err error) {
	if len(body) != keepalive {
		return 0, false, fmt.Errorf("%w: keepalive of %d bytes", ErrMalformed, len(body))
	}
	return decoder.LSN(binary.BigEndian.Uint64(body[1:])), body[keepalive-1] != 0, nil
}
