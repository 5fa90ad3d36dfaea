package ordered

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// inFlightTable holds the messages that were sent and not yet answered. It matches acknowledgements to messages by reply subject.
// A row has one entry while it is in flight. Each attempt has its own reply subject, which other clients cannot predict.
// Otherwise a client could acknowledge a message that the stream has refused.
type inFlightTable struct {
	// inbox begins every reply subject. It includes the final dot.
	inbox    string
	attempts []attempt
	// free is a ring of unused entries that begins at next, so that an entry is reused as late as possible.
	free   []int32
	next   int
	random *rand.ChaCha8

	// first and last are the ends of the list of rows in flight, which is in the order of sending.
	first, last *Row
	rows        int
	bytes       int64
	scratch     []byte
}

// attempt is one attempt to send a message. It stays in the table until its entry is reused, so that a second answer is noticed.
type attempt struct {
	// row is nil once the message is no longer in flight.
	row *Row
	// stream is nil in an entry that was never used.
	stream *publish.Stream
	// token is the random part of the reply subject.
	token  uint64
	answer outcome
}

// outcome is the first answer to an attempt: a stream sequence, or refused. Zero means that no answer has arrived.
type outcome uint64

const refused outcome = 1 << 63

func newInFlightTable(inbox string, size int) inFlightTable {
	f := inFlightTable{inbox: inbox + ".", attempts: make([]attempt, size), free: make([]int32, size)}
	for i := range f.free {
		f.free[i] = int32(i)
	}
	var seed [32]byte
	_, _ = cryptorand.Read(seed[:]) // it never fails
	f.random = rand.NewChaCha8(seed)
	return f
}

// add puts r into an unused entry. An entry is always free, because the window is never larger than the table.
func (f *inFlightTable) add(r *Row, now time.Time) {
	r.entry = f.free[f.next]
	f.next = (f.next + 1) % len(f.free)
	f.attempts[r.entry] = attempt{row: r, stream: r.Stream, token: f.random.Uint64()}
	r.inFlight = true
	r.sentAt = now
	f.rows++
	r.acks.inFlight++
	f.bytes += r.Size
	f.link(r)
}

// replyTo returns the reply subject of a row in flight.
func (f *inFlightTable) replyTo(r *Row) string {
	b := append(f.scratch[:0], f.inbox...)
	b = strconv.AppendInt(b, int64(r.entry), 10)
	b = append(b, '.')
	var token [8]byte
	binary.BigEndian.PutUint64(token[:], f.attempts[r.entry].token)
	b = hex.AppendEncode(b, token[:])
	f.scratch = b
	return string(b)
}

// remove takes r out of flight. Its entry goes to the end of the ring of unused ones, which has len(free)-rows entries from next on.
func (f *inFlightTable) remove(r *Row) {
	f.attempts[r.entry].row = nil
	f.free[(f.next+len(f.free)-f.rows)%len(f.free)] = r.entry
	r.inFlight = false
	f.rows--
	r.acks.inFlight--
	if r.batched {
		r.acks.batched--
		r.batched = false
	}
	f.bytes -= r.Size
	f.unlink(r)
}

// find returns the attempt with this reply subject, nil if there is none or its entry was reused.
func (f *inFlightTable) find(subject string) *attempt {
	rest, ok := strings.CutPrefix(subject, f.inbox)
	if !ok {
		return nil
	}
	index, token, _ := strings.Cut(rest, ".")
	i, err := strconv.ParseUint(index, 10, 31)
	var t [8]byte
	if err != nil || i >= uint64(len(f.attempts)) || len(token) != 2*len(t) {
		return nil
	}
	if _, err := hex.Decode(t[:], []byte(token)); err != nil {
		return nil
	}
	a := &f.attempts[i]
	if a.token != binary.BigEndian.Uint64(t[:]) || a.stream == nil {
		return nil
	}
	return a
}

func (f *inFlightTable) link(r *Row) {
	r.prev, r.next = f.last, nil
	if f.last == nil {
		f.first = r
	} else {
		f.last.next = r
	}
	f.last = r
}

func (f *inFlightTable) unlink(r *Row) {
	if r.prev == nil {
		f.first = r.next
	} else {
		r.prev.next = r.next
	}
	if r.next == nil {
		f.last = r.prev
	} else {
		r.next.prev = r.prev
	}
	r.prev, r.next = nil, nil
}
