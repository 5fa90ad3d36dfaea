package ordered

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/publish"
)

// pubAck is a stream's acknowledgement. stream may share memory with the reply it was read from.
type pubAck struct {
	stream    []byte
	seq       uint64
	duplicate bool
	// count is the number of messages of a batch. It is 0 for a message that was stored alone.
	count  int
	domain []byte
}

// readAck reads the reply to a published message. The error is nats.ErrNoResponders, a *publish.AckError, or one that wraps
// publish.ErrNotAck.
func readAck(m *nats.Msg) (pubAck, error) {
	if len(m.Data) == 0 {
		switch status := m.Header.Get("Status"); status {
		case "503":
			return pubAck{}, nats.ErrNoResponders
		default:
			return pubAck{}, fmt.Errorf("%w: no body, status %q", publish.ErrNotAck, status)
		}
	}
	if a, ok := parseAck(m.Data); ok {
		return a, nil
	}
	return decodeAck(m.Data)
}

// parseAck reads the JSON that servers usually send, without allocating: a flat object with stream and sequence, and no escapes
// in its strings. For anything else ok is false, and decodeAck must read it. Without it, a row costs the bridge a fifth more CPU time.
func parseAck(data []byte) (a pubAck, ok bool) {
	c := ackCursor{data}
	if !c.take('{') {
		return a, false
	}
	for {
		key, ok1 := c.str()
		if !ok1 || !c.take(':') || !c.field(&a, key) {
			return a, false
		}
		if c.take(',') {
			continue
		}
		endsHere := c.take('}') && c.skipSpace() == 0
		return a, endsHere && len(a.stream) > 0 && a.seq > 0
	}
}

// field reads the value of a key into a. It returns false for a bad value and for any other key, such as "error", which decodeAck then
// reads.
func (c *ackCursor) field(a *pubAck, key []byte) (ok bool) {
	switch string(key) {
	case "stream":
		a.stream, ok = c.str()
	case "seq":
		a.seq, ok = c.number()
	case "duplicate":
		a.duplicate, ok = c.boolean()
	case "count":
		var n uint64
		n, ok = c.number()
		a.count = int(n)
		ok = ok && n <= math.MaxInt
	case "domain":
		a.domain, ok = c.str()
	case "batch":
		_, ok = c.str()
	}
	return ok
}

// ackCursor holds the unread part of an acknowledgement.
type ackCursor struct{ rest []byte }

func (c *ackCursor) skipSpace() (left int) {
	for len(c.rest) > 0 && isSpace(c.rest[0]) {
		c.rest = c.rest[1:]
	}
	return len(c.rest)
}

func isSpace(b byte) bool { return b == ' ' || b == '\n' || b == '\t' || b == '\r' }

func (c *ackCursor) take(b byte) bool {
	if c.skipSpace() == 0 || c.rest[0] != b {
		return false
	}
	c.rest = c.rest[1:]
	return true
}

// str reads a string of valid UTF-8 without escapes.
func (c *ackCursor) str() ([]byte, bool) {
	if !c.take('"') {
		return nil, false
	}
	end := bytes.IndexByte(c.rest, '"')
	if end < 0 || bytes.IndexByte(c.rest[:end], '\\') >= 0 || !utf8.Valid(c.rest[:end]) {
		return nil, false
	}
	s := c.rest[:end]
	c.rest = c.rest[end+1:]
	return s, true
}

func (c *ackCursor) number() (uint64, bool) {
	c.skipSpace()
	n := 0
	for n < len(c.rest) && c.rest[n] >= '0' && c.rest[n] <= '9' {
		n++
	}
	if n == 0 || n > 20 {
		return 0, false
	}
	v, err := strconv.ParseUint(string(c.rest[:n]), 10, 64)
	c.rest = c.rest[n:]
	return v, err == nil
}

func (c *ackCursor) boolean() (v, ok bool) {
	c.skipSpace()
	for _, word := range [...]string{"true", "false"} {
		if bytes.HasPrefix(c.rest, []byte(word)) {
			c.rest = c.rest[len(word):]
			return word == "true", true
		}
	}
	return false, false
}

// decodeAck is the slow path of readAck, for any JSON. A stream's refusal is a *publish.AckError, and every other error wraps
// publish.ErrNotAck.
func decodeAck(data []byte) (pubAck, error) {
	var a struct {
		Error *struct {
			Code        int    `json:"code"`
			ErrCode     int    `json:"err_code"`
			Description string `json:"description"`
		} `json:"error"`
		Stream    string `json:"stream"`
		Seq       uint64 `json:"seq"`
		Duplicate bool   `json:"duplicate"`
		Count     int    `json:"count"`
		Domain    string `json:"domain"`
	}
	if err := json.Unmarshal(data, &a); err != nil {
		return pubAck{}, fmt.Errorf("%w: %w", publish.ErrNotAck, err)
	}
	if e := a.Error; e != nil {
		return pubAck{}, &publish.AckError{Code: e.Code, ErrCode: e.ErrCode, Description: e.Description}
	}
	if a.Stream == "" || a.Seq == 0 {
		return pubAck{}, fmt.Errorf("%w: stream or sequence missing", publish.ErrNotAck)
	}
	return pubAck{stream: []byte(a.Stream), seq: a.Seq, duplicate: a.Duplicate, count: a.Count, domain: []byte(a.Domain)}, nil
}

// inDomain returns the name of a stream with its JetStream domain.
func inDomain(stream, domain string) string {
	if domain == "" {
		return stream + " without a domain"
	}
	return stream + " in domain " + domain
}
