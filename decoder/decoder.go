package decoder

import (
	"errors"
	"fmt"
	"time"
)

// ErrMalformed is wrapped by every error of Decode: the bytes are not a message of the protocol, or they refer to a
// table that no Relation message has described. The replication stream cannot be read any further.
var ErrMalformed = errors.New("malformed pgoutput message")

// Decoder decodes the messages of one replication session, in the order in which they were sent. Rows refer to earlier
// Relation messages, so a new session needs a new Decoder. It is not safe for concurrent use.
type Decoder struct {
	relations map[uint32]description
	// bases maps the OID of each domain (a type made by CREATE DOMAIN) to the name of its underlying built-in type.
	bases map[uint32]string
	// last is the relation of the previous row. The next row usually belongs to the same table, and then needs no
	// lookup in relations.
	last *Relation

	// The slices of each Message point into these buffers, which the next call of Decode overwrites.
	newTuple, oldTuple Tuple
	truncated          []*Relation
}

// New returns a Decoder that has no relations yet.
func New() *Decoder {
	return &Decoder{relations: make(map[uint32]description), bases: make(map[uint32]string)}
}

// Decode decodes data, which is exactly one message, into m. Decoding a row allocates no memory. The comment of Message
// says how long m's contents are valid. If a Relation message describes its table exactly as the previous Relation
// message did, Decode yields the same *Relation. So comparing pointers shows whether a table's definition has changed.
//
// Decode never panics. It checks a length field against the size of data before it allocates memory, so a forged length
// cannot exhaust the memory. After an error, which wraps ErrMalformed, m is invalid and the known relations are
// unchanged.
func (d *Decoder) Decode(data []byte, m *Message) error {
	c := cursor{data: data}
	m.Kind = Kind(c.uint8("empty message"))
	switch m.Kind {
	case KindInsert:
		d.insert(&c, m)
	case KindBegin:
		begin(&c, &m.Begin)
	case KindCommit:
		commit(&c, &m.Commit)
	case KindRelation:
		d.relation(&c, m)
	case KindUpdate:
		d.update(&c, m)
	case KindDelete:
		d.delete(&c, m)
	case KindTruncate:
		d.truncate(&c, m)
	case KindType:
		d.typ(&c, &m.Type)
	case KindOrigin:
		origin(&c, &m.Origin)
	case KindLogical:
		logical(&c, &m.Logical)
	default:
		c.fail("not a message of protocol version 1")
	}

	c.end()
	if c.fault != "" {
		return fmt.Errorf("decode %v: %s at byte %d of %d: %w", m.Kind, c.fault, c.off, len(data), ErrMalformed)
	}
	return nil
}

func begin(c *cursor, b *Begin) {
	b.FinalLSN = LSN(c.uint64("short final LSN"))
	b.CommitTime = timestamp(c, "short commit time")
	b.XID = c.uint32("short transaction id")
}

func commit(c *cursor, m *Commit) {
	m.Flags = c.uint8("short flags")
	m.CommitLSN = LSN(c.uint64("short commit LSN"))
	m.EndLSN = LSN(c.uint64("short end LSN"))
	m.CommitTime = timestamp(c, "short commit time")
}

func origin(c *cursor, o *Origin) {
	o.CommitLSN = LSN(c.uint64("short commit LSN"))
	o.Name = c.cstring("short name")
}

func logical(c *cursor, l *Logical) {
	const transactional = 1
	l.Transactional = c.uint8("short flags")&transactional != 0
	l.LSN = LSN(c.uint64("short LSN"))
	l.Prefix = c.cstring("short prefix")
	l.Content = c.bytes(c.uint32("short content length"), "short content")
}

// timestamp reads a time, which the protocol sends as microseconds since the start of 2000 in UTC. Seconds and fraction
// are converted separately, so that no 64-bit value overflows. short is the error text for a message that ends too
// early.
func timestamp(c *cursor, short string) time.Time {
	const epoch = 946_684_800 // 2000-01-01 in seconds since 1970
	us := int64(c.uint64(short))
	return time.Unix(epoch+us/1e6, us%1e6*1e3).UTC()
}
