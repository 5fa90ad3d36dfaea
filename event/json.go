package event

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// IsJSON reports whether text is valid JSON. Unlike json.Valid, it has no limit of nesting: PostgreSQL stores deeper values.
func IsJSON(text []byte) bool {
	_, ok := (*pathTree)(nil).find(text, nil)
	return ok
}

// pathTree holds all paths into one column.
type pathTree struct {
	jsonpath.Step
	// ends holds the numbers of the paths that end here.
	ends []int
	// passes holds the numbers of the paths that continue into children.
	passes   []int
	children []*pathTree
}

func (t *pathTree) add(path []jsonpath.Step, number int) {
	if len(path) == 0 {
		t.ends = append(t.ends, number)
		return
	}
	t.passes = append(t.passes, number)
	for _, c := range t.children {
		if c.Step == path[0] {
			c.add(path[1:], number)
			return
		}
	}
	c := &pathTree{Step: path[0]}
	c.add(path[1:], number)
	t.children = append(t.children, c)
}

// child returns the tree for the member with a quoted name or, if that is nil, for an element. It returns nil if no path leads there. t may
// be nil.
func (t *pathTree) child(name []byte, index int) *pathTree {
	if t == nil || t.children == nil {
		return nil
	}
	if name != nil {
		name = unquote(name)
	}
	for _, c := range t.children {
		if name == nil && c.Index == index {
			return c
		}
		if name != nil && c.Name == string(name) {
			return c
		}
	}
	return nil
}

// find validates doc and sets found[n] to the JSON at path n, in one pass. Of members with the same name the last one counts, as in
// jsonb. If doc is not JSON, at is the offset of the error. found is then partly filled, and must not be used. Its entries alias doc, and
// are nil for a path that doc lacks. A nil t only validates.
func (t *pathTree) find(doc []byte, found [][]byte) (at int, ok bool) {
	s := jsonScanner{doc: doc, found: found}
	ok = s.value(t)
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

// value reads any value. t is nil if no path leads to it. It recurses only as deep as the paths go.
func (s *jsonScanner) value(t *pathTree) (ok bool) {
	if t == nil {
		return s.skip()
	}
	// An earlier member of the same name may have set these.
	for _, n := range t.passes {
		s.found[n] = nil
	}
	s.space()
	start := s.at
	if end := s.begin(); end != 0 {
		ok = s.items(end, t)
	} else {
		ok = s.scalar()
	}
	for _, n := range t.ends {
		s.found[n] = s.doc[start:s.at:s.at]
	}
	return ok
}

// begin reads the opening bracket of an object or array, and returns the closing one; 0 if there is none.
func (s *jsonScanner) begin() (end byte) {
	switch {
	case s.char('{'):
		return '}'
	case s.char('['):
		return ']'
	}
	return 0
}

// items reads the rest of an object or an array.
func (s *jsonScanner) items(end byte, t *pathTree) bool {
	s.space()
	if s.char(end) {
		return true
	}
	for i := 0; ; i++ {
		name, ok := s.name(end)
		if !ok || !s.value(t.child(name, i)) {
			return false
		}
		s.space()
		if !s.char(',') {
			return s.char(end)
		}
	}
}

// name reads what precedes the value of an item: in an object the quoted name and a colon, in an array nothing.
func (s *jsonScanner) name(end byte) (quoted []byte, ok bool) {
	if end != '}' {
		return nil, true
	}
	s.space()
	start := s.at
	if !s.text() {
		return nil, false
	}
	quoted = s.doc[start:s.at]
	s.space()
	return quoted, s.char(':')
}

// skip reads a value of any depth, without recursion.
func (s *jsonScanner) skip() bool {
	// ends holds the closing brackets of the objects and arrays that are open.
	ends := make([]byte, 0, 32)
	for {
		s.space()
		end := s.begin()
		complete := true
		if end != 0 {
			s.space()
			if !s.char(end) {
				ends = append(ends, end)
				complete = false
			}
		} else if !s.scalar() {
			return false
		}

		// After a complete value, brackets close until a comma announces the next item.
		for complete {
			if len(ends) == 0 {
				return true
			}
			s.space()
			if s.char(',') {
				break
			}
			if !s.char(ends[len(ends)-1]) {
				return false
			}
			ends = ends[:len(ends)-1]
		}

		if _, ok := s.name(ends[len(ends)-1]); !ok {
			return false
		}
	}
}

func (s *jsonScanner) scalar() bool {
	switch s.peek() {
	case '"':
		return s.text()
	case 't', 'f', 'n':
		return s.word("true") || s.word("false") || s.word("null")
	}
	return s.number()
}

func (s *jsonScanner) text() bool {
	const hex = "0123456789abcdefABCDEF"
	for ok := s.char('"'); ok; {
		doc, i := s.doc, s.at
		for i < len(doc) && doc[i] >= ' ' && doc[i] != '"' && doc[i] != '\\' {
			i++
		}
		s.at = i
		if !s.char('\\') {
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

func (s *jsonScanner) digits() bool {
	start := s.at
	for s.peek()-'0' <= 9 {
		s.at++
	}
	return s.at > start
}
