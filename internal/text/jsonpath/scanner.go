package jsonpath

import (
	"bytes"
	"io"
	"strings"
)

// maxDepth is the deepest nesting that counts as JSON. PostgreSQL's own limit is far lower.
const maxDepth = 1 << 20

// scanner reads JSON from a stream, without keeping a token whole. Its methods read what they are named after, and report whether it was
// there. An error of the stream looks like its end.
type scanner struct {
	r   io.Reader
	buf []byte
	at  int
	// recordings is a stack.
	recordings []recording
}

// recording is a copy of the input since a call of record.
type recording struct {
	// pieces are joined at the end, because a growing slice would leave several times its size as garbage.
	pieces [][]byte
	// from is the first byte of scanner.buf that they lack.
	from int
	// room is how many more bytes fit. It is negative if the recording was abandoned.
	room int
}

func (r *recording) add(data []byte) {
	r.room -= len(data)
	if r.room < 0 {
		r.pieces = nil
		return
	}
	r.pieces = append(r.pieces, bytes.Clone(data))
}

// record begins to copy up to limit bytes of the input.
func (s *scanner) record(limit int) {
	s.recordings = append(s.recordings, recording{from: s.at, room: limit})
}

// recorded ends the latest recording.
func (s *scanner) recorded() (data []byte, fits bool) {
	last := len(s.recordings) - 1
	r := s.recordings[last]
	s.recordings = s.recordings[:last]
	r.add(s.buf[r.from:s.at])
	return bytes.Join(r.pieces, nil), r.room >= 0
}

// more reports whether there is another byte, and makes it available.
func (s *scanner) more() bool { return s.at < len(s.buf) || s.refill() }

// refill replaces the buffer, which must be used up, and reports whether it has a byte. It first copies the old bytes to every open recording.
func (s *scanner) refill() bool {
	for i := range s.recordings {
		r := &s.recordings[i]
		r.add(s.buf[r.from:])
		r.from = 0
	}
	n, _ := io.ReadAtLeast(s.r, s.buf[:cap(s.buf)], 1)
	s.buf, s.at = s.buf[:n], 0
	return n > 0
}

// peek returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	if !s.more() {
		return 0
	}
	return s.buf[s.at]
}

func (s *scanner) oneOf(chars string) bool {
	if strings.IndexByte(chars, s.peek()) < 0 {
		return false
	}
	s.at++
	return true
}

// several reads any number of the characters, and reports whether there was one.
func (s *scanner) several(chars string) (found bool) {
	for s.oneOf(chars) {
		found = true
	}
	return found
}

func (s *scanner) space() { s.several(" \n\t\r") }

// token reads a character after optional space.
func (s *scanner) token(c byte) bool {
	s.space()
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

// closing returns the bracket that closes c, or 0 if c opens nothing.
func closing(c byte) byte {
	switch c {
	case '{':
		return '}'
	case '[':
		return ']'
	}
	return 0
}

// skip reads any value, without recursion.
func (s *scanner) skip() bool {
	var ends []byte // the closing bracket of each open object or array, the innermost last
	for len(ends) <= maxDepth {
		if len(ends) > 0 && ends[len(ends)-1] == '}' && !s.name() {
			return false
		}

		s.space()
		if end := closing(s.peek()); end != 0 {
			s.at++
			if !s.token(end) {
				ends = append(ends, end)
				continue
			}
		} else if !s.scalar() {
			return false
		}

		for len(ends) > 0 && s.token(ends[len(ends)-1]) {
			ends = ends[:len(ends)-1]
		}
		if len(ends) == 0 {
			return true
		}
		if !s.token(',') {
			return false
		}
	}
	return false
}

// name reads the name of a member, and its colon.
func (s *scanner) name() bool {
	s.space()
	return s.text() && s.token(':')
}

func (s *scanner) scalar() bool {
	switch s.peek() {
	case '"':
		return s.text()
	case 't':
		return s.word("true")
	case 'f':
		return s.word("false")
	case 'n':
		return s.word("null")
	}
	return s.number()
}

func (s *scanner) word(word string) bool {
	for i := range len(word) {
		if !s.oneOf(word[i : i+1]) {
			return false
		}
	}
	return true
}

func (s *scanner) number() bool {
	const digits = "0123456789"
	s.oneOf("-")
	if !s.oneOf("0") && !s.several(digits) {
		return false
	}
	if s.oneOf(".") && !s.several(digits) {
		return false
	}
	if !s.oneOf("eE") {
		return true
	}
	s.oneOf("+-")
	return s.several(digits)
}

// text reads a string.
func (s *scanner) text() bool {
	if !s.oneOf(`"`) {
		return false
	}
	for s.more() {
		c := s.buf[s.at]
		s.at++
		switch {
		case c == '"':
			return true
		case c < ' ', c == '\\' && !s.escape():
			return false
		}
	}
	return false
}

// escape reads what follows a backslash.
func (s *scanner) escape() bool {
	if !s.oneOf("u") {
		return s.oneOf(`"\/bfnrt`)
	}
	for range 4 {
		if !s.oneOf("0123456789abcdefABCDEF") {
			return false
		}
	}
	return true
}
