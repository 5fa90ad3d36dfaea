package jsonpath

import (
	"encoding/json"
	"io"
	"slices"
)

// maxName is the length in bytes of the longest quoted name that is compared with a Step.
const maxName = 64 << 10

// Pruner cuts documents down to what some paths select.
type Pruner struct {
	// Paths may include the empty one, which selects the whole document.
	Paths [][]Step
	// Limit is the most bytes that the selected values may have together.
	Limit int
	// ToUTF8 converts the names of members. It is nil for a document in UTF-8.
	ToUTF8 func(string) string
}

// Prune reads a document, and returns one that has the same JSON at each path, byte for byte. Its memory is proportional to Limit.
// If the values exceed Limit, complete is false, and the ones that did not fit have only what longer paths select in them. doc is
// nil if the input is not JSON.
func (p Pruner) Prune(r io.Reader) (doc []byte, complete bool) {
	s := pruning{Pruner: p, Scanner: scanStream(r), room: p.Limit}
	doc, ok := s.value(p.Paths)
	if !ok || !s.End() {
		return nil, false
	}
	return doc, !s.cut
}

// pruning is the work on one document.
type pruning struct {
	Pruner
	Scanner
	// room is what is left of Limit.
	room int
	// cut is set if a selected value did not fit.
	cut bool
}

// value reads a value, and returns what is left of it. The paths begin at the value.
// An empty path selects the whole value, which then uses up room in place of its parts. If it does not fit, only what the longer paths select is
// left. Here and below, ok is false if the input is not JSON.
func (p *pruning) value(paths [][]Step) (kept []byte, ok bool) {
	p.Space()
	longer := slices.DeleteFunc(slices.Clone(paths), func(path []Step) bool { return len(path) == 0 })
	if len(longer) == len(paths) {
		return p.members(longer)
	}
	room := p.room
	p.record(room)
	kept, ok = p.members(longer)
	whole, fits := p.recorded()
	if !fits {
		p.cut = true
		return kept, ok
	}
	p.room = room - len(whole)
	return whole, ok
}

// members reads a value, and returns it with only the members or elements that paths lead into. A scalar becomes an empty object,
// which has no members either, and cannot be mistaken for a value. No path may be empty.
func (p *pruning) members(paths [][]Step) (kept []byte, ok bool) {
	first := p.peek()
	end := closing(first)
	if end == 0 || len(paths) == 0 {
		return []byte("{}"), p.Skip()
	}
	p.at++
	kept = []byte{first}
	lastIndex := slices.MaxFunc(paths, func(a, b []Step) int { return a[0].Index - b[0].Index })[0].Index
	for index := 0; !p.Token(end); index++ {
		if index > 0 && !p.Token(',') {
			return nil, false
		}
		var item []byte
		if first == '{' {
			item, ok = p.member(paths)
		} else {
			item, ok = p.element(paths, index, lastIndex)
		}
		if !ok {
			return nil, false
		}
		kept = p.appendItem(kept, item)
	}
	return append(kept, end), true
}

// appendItem appends a member or element, unless it is nil. Repeated names could make the result grow without a bound.
// So an item is dropped once kept is too long, and p.cut is set. kept begins with its opening bracket.
func (p *pruning) appendItem(kept, item []byte) []byte {
	switch {
	case item == nil:
		return kept
	case len(kept) > p.Limit+maxName:
		p.cut = true
		return kept
	case len(kept) > 1:
		kept = append(kept, ',')
	}
	return append(kept, item...)
}

// member reads a name and its value. It returns nil if no path leads there.
func (p *pruning) member(paths [][]Step) (kept []byte, ok bool) {
	p.Space()
	p.record(maxName)
	ok = p.Text()
	quoted, fits := p.recorded()
	if !ok || !p.Token(':') {
		return nil, false
	}
	if !fits {
		return nil, p.Skip()
	}
	name := p.unquote(quoted)
	inside := follow(paths, func(step Step) bool { return step.Name == name })
	if inside == nil {
		return nil, p.Skip()
	}
	value, ok := p.value(inside)
	return slices.Concat(quoted, []byte{':'}, value), ok
}

// element reads an element of an array. One that no path leads to is replaced, so that those up to lastIndex keep their places.
func (p *pruning) element(paths [][]Step, index, lastIndex int) (kept []byte, ok bool) {
	if index > lastIndex {
		return nil, p.Skip()
	}
	return p.value(follow(paths, func(step Step) bool { return step.Index == index }))
}

// unquote returns the text of a valid JSON string.
func (p *pruning) unquote(quoted []byte) string {
	text := string(quoted)
	if p.ToUTF8 != nil {
		text = p.ToUTF8(text)
	}
	if !slices.Contains(quoted, '\\') {
		return text[1 : len(text)-1]
	}
	var name string
	_ = json.Unmarshal([]byte(text), &name) // it is valid
	return name
}

// follow returns the rest of the paths whose first step matches.
func follow(paths [][]Step, matches func(Step) bool) (rest [][]Step) {
	for _, path := range paths {
		if matches(path[0]) {
			rest = append(rest, path[1:])
		}
	}
	return rest
}
