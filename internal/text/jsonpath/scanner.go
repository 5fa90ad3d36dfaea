package jsonpath

import (
	"io"
	"strings"
)

// Scanner reads JSON from memory or from a stream. Its methods read what they are named after, and report whether it was there.
type Scanner struct {
	// buf is the whole document, or the latest part of stream.
	buf []byte
	at  int
	// stream is nil for a document in memory.
	stream io.Reader
	// recordings is a stack.
	recordings []recording
}

// Scan returns a scanner for a document in memory, which may have any depth.
func Scan(doc []byte) Scanner { return Scanner{buf: doc} }

// Offset returns how many bytes of a document in memory were read. After a method has failed, that is where the error is.
func (s *Scanner) Offset() int { return s.at }

// peek returns the next byte, or 0 at the end.
func (s *Scanner) peek() byte {
	if s.at < len(s.buf) {
		return s.buf[s.at]
	}
	return s.refill()
}

func (s *Scanner) char(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

func (s *Scanner) oneOf(chars string) bool {
	if strings.IndexByte(chars, s.peek()) < 0 {
		return false
	}
	s.at++
	return true
}

// Space reads any white space.
func (s *Scanner) Space() {
	for c := s.peek(); c == ' ' || c == '\n' || c == '\t' || c == '\r'; c = s.peek() {
		s.at++
	}
}

// Token reads a character after optional space.
func (s *Scanner) Token(c byte) bool {
	if s.peek() != c {
		s.Space()
		return s.char(c)
	}
	s.at++
	return true
}

// End reads optional space, and reports whether nothing follows.
func (s *Scanner) End() bool {
	s.Space()
	return s.at == len(s.buf) // Space has refilled the buffer if it could
}

// Begin reads the opening bracket of an object or array, and returns the closing one; 0 if there is none.
func (s *Scanner) Begin() (end byte) {
	end = closing(s.peek())
	if end != 0 {
		s.at++
	}
	return end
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

// Skip reads any value, without recursion.
func (s *Scanner) Skip() bool {
	ends := make([]byte, 0, 32) // the closing bracket of each open object or array, the innermost last
	for s.stream == nil || len(ends) <= maxDepth {
		inObject := len(ends) > 0 && ends[len(ends)-1] == '}'
		if inObject && !s.name() {
			return false
		}

		s.Space()
		if end := s.Begin(); end != 0 {
			if !s.Token(end) {
				ends = append(ends, end)
				continue
			}
		} else if !s.scalar() {
			return false
		}

		// After a complete value, brackets close until a comma announces the next item.
		for len(ends) > 0 && !s.Token(',') {
			if !s.char(ends[len(ends)-1]) {
				return false
			}
			ends = ends[:len(ends)-1]
		}
		if len(ends) == 0 {
			return true
		}
	}
	return false
}

// name reads the name of a member, and its colon.
func (s *Scanner) name() bool {
	s.Space()
	return s.Text() && s.Token(':')
}

func (s *Scanner) scalar() bool {
	switch s.peek() {
	case '"':
		return s.Text()
	case 't':
		return s.word("true")
	case 'f':
		return s.word("false")
	case 'n':
		return s.word("null")
	}
	return s.number()
}

func (s *Scanner) word(word string) bool {
	for i := range len(word) {
		if s.char(word[i]) {
			continue
		}
		if s.stream == nil {
			s.at -= i // Offset points at the beginning of a wrong word
		}
		return false
	}
	return true
}

func (s *Scanner) number() bool {
	s.char('-')
	hasInteger := s.char('0') || s.digits()
	if !hasInteger {
		return false
	}
	if s.char('.') && !s.digits() {
		return false
	}
	if s.char('e') || s.char('E') {
		s.oneOf("+-")
		return s.digits()
	}
	return true
}

func (s *Scanner) digits() (found bool) {
	for s.peek()-'0' <= 9 {
		s.at++
		found = true
	}
	return found
}

// Text reads a string.
func (s *Scanner) Text() bool {
	if !s.char('"') {
		return false
	}
	for {
		buf, i := s.buf, s.at
		for i < len(buf) && buf[i] >= ' ' && buf[i] != '"' && buf[i] != '\\' {
			i++
		}
		s.at = i

		switch c := s.peek(); { // any other character is the first of a refilled buffer
		case c == '"':
			s.at++
			return true
		case c < ' ':
			return false
		case c == '\\' && !s.escape():
			return false
		}
	}
}

// escape reads a backslash, and what belongs to it.
func (s *Scanner) escape() bool {
	s.at++
	if !s.char('u') {
		return s.oneOf(`"\/bfnrt`)
	}
	for range 4 {
		if !s.oneOf("0123456789abcdefABCDEF") {
			return false
		}
	}
	return true
}
