package event

import (
	"bytes"
	"encoding/json"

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
	s := pathSearch{Scanner: jsonpath.Scan(doc), doc: doc, found: found}
	ok = s.value(t)
	atEnd := s.End()
	return s.Offset(), ok && atEnd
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

// pathSearch is the work of find on one document. Its methods read what they are named after, and report whether it was there.
type pathSearch struct {
	jsonpath.Scanner
	doc   []byte
	found [][]byte
}

// value reads any value. t is nil if no path leads to it. It recurses only as deep as the paths go.
func (s *pathSearch) value(t *pathTree) (ok bool) {
	if t == nil {
		return s.Skip()
	}
	// An earlier member of the same name may have set these.
	for _, n := range t.passes {
		s.found[n] = nil
	}
	s.Space()
	start := s.Offset()
	if end := s.Begin(); end != 0 {
		ok = s.items(end, t)
	} else {
		ok = s.Skip()
	}
	for _, n := range t.ends {
		s.found[n] = s.doc[start:s.Offset():s.Offset()]
	}
	return ok
}

// items reads the rest of an object or an array.
func (s *pathSearch) items(end byte, t *pathTree) bool {
	if s.Token(end) {
		return true
	}
	for i := 0; ; i++ {
		name, ok := s.name(end)
		if !ok || !s.value(t.child(name, i)) {
			return false
		}
		if !s.Token(',') {
			return s.Token(end)
		}
	}
}

// name reads what precedes the value of an item: in an object the quoted name and a colon, in an array nothing.
func (s *pathSearch) name(end byte) (quoted []byte, ok bool) {
	if end != '}' {
		return nil, true
	}
	s.Space()
	start := s.Offset()
	if !s.Text() {
		return nil, false
	}
	quoted = s.doc[start:s.Offset()]
	return quoted, s.Token(':')
}
