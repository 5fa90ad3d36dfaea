package event

import (
	"bytes"
	"encoding/json"
	"strings"
)

// maxDepth is the nesting limit of encoding/json.
const maxDepth = 10000

// pathTree holds all paths into one column.
type pathTree struct {
	step
	ends     []int // the numbers of the paths that end here
	passes   []int // and of those that continue
	children []*pathTree
}

func (t *pathTree) add(path []step, number int) {
	if len(path) == 0 {
		t.ends = append(t.ends, number)
		return
	}
	t.passes = append(t.passes, number)
	for _, c := range t.children {
		if c.step == path[0] {
			c.add(path[1:], number)
			return
		}
	}
	c := &pathTree{step: path[0]}
	c.add(path[1:], number)
	t.children = append(t.children, c)
}

// child returns the tree for the member with a quoted name or, if that is nil, for an element.
func (t *pathTree) child(name []byte, index int) *pathTree {
	if t == nil || t.children == nil {
		return nil
	}
	if name != nil {
		name = unquote(name)
	}
	for _, c := range t.children {
		if name == nil && c.index == index || name != nil && c.name == string(name) {
			return c
		}
	}
	return nil
}

// find validates doc and sets found[n] to the JSON at path n, in one pass. Of members with the same name the last one counts, as in
// jsonb. If doc is not JSON, at is the offset of the error.
func (t *pathTree) find(doc []byte, found [][]byte) (at int, ok bool) {
	s := jsonScanner{doc: doc, found: found}
	ok = s.value(t, 0)
	s.space()
	return s.at, ok && s.at == len(doc)
}

// unquote returns the text of a valid JSON string.
func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return []byte(text)
}

// jsonScanner reads JSON. Its methods read what they are named after, and report whether it was there.
type jsonScanner struct {
	doc   []byte
	at    int
	found [][]byte
}

func (s *jsonScanner) peek() byte {
	if s.at < len(s.doc) {
		return s.doc[s.at]
	}
	return 0
}

func (s *jsonScanner) char(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

func (s *jsonScanner) oneOf(chars string) bool {
	return strings.IndexByte(chars, s.peek()) >= 0 && s.char(s.peek())
}

func (s *jsonScanner) space() {
	for c := s.peek(); c == ' ' || c == '\n' || c == '\t' || c == '\r'; c = s.peek() {
		s.at++
	}
}

// value reads any value. t is nil if no path leads to it.
func (s *jsonScanner) value(t *pathTree, depth int) (ok bool) {
	if t != nil {
		for _, n := range t.passes {
			s.found[n] = nil
		}
	}
	s.space()
	start := s.at
	switch s.peek() {
	case '{':
		ok = s.items('}', t, depth+1)
	case '[':
		ok = s.items(']', t, depth+1)
	case '"':
		ok = s.text()
	case 't', 'f', 'n':
		ok = s.word("true") || s.word("false") || s.word("null")
	default:
		ok = s.number()
	}
	if t != nil {
		for _, n := range t.ends {
			s.found[n] = s.doc[start:s.at:s.at]
		}
	}
	return ok
}

// items reads an object or an array.
func (s *jsonScanner) items(end byte, t *pathTree, depth int) bool {
	if depth > maxDepth {
		return false
	}
	s.at++
	if s.space(); s.char(end) {
		return true
	}
	for i := 0; ; i++ {
		var name []byte
		if end == '}' {
			s.space()
			start := s.at
			if !s.text() {
				return false
			}
			name = s.doc[start:s.at]
			if s.space(); !s.char(':') {
				return false
			}
		}
		if !s.value(t.child(name, i), depth) {
			return false
		}
		if s.space(); !s.char(',') {
			return s.char(end)
		}
	}
}

func (s *jsonScanner) text() bool {
	const hex = "0123456789abcdefABCDEF"
	for ok := s.char('"'); ok; {
		doc, i := s.doc, s.at
		for i < len(doc) && doc[i] >= ' ' && doc[i] != '"' && doc[i] != '\\' {
			i++
		}
		if s.at = i; !s.char('\\') {
			return s.char('"')
		}
		if !s.char('u') {
			ok = s.oneOf(`"\/bfnrt`)
			continue
		}
		for range 4 {
			ok = ok && s.oneOf(hex)
		}
	}
	return false
}

func (s *jsonScanner) word(w string) bool {
	if !bytes.HasPrefix(s.doc[s.at:], []byte(w)) {
		return false
	}
	s.at += len(w)
	return true
}

func (s *jsonScanner) number() bool {
	s.char('-')
	if !s.char('0') && !s.digits() || s.char('.') && !s.digits() {
		return false
	}
	if s.char('e') || s.char('E') {
		s.oneOf("+-")
		return s.digits()
	}
	return true
}

func (s *jsonScanner) digits() bool {
	start := s.at
	for s.peek()-'0' <= 9 {
		s.at++
	}
	return s.at > start
}
