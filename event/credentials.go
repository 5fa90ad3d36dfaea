package event

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// IsCredential reports whether a header of HTTP with this name, in any case, holds a login. A row's own header of such a name is published
// only by a field of Table.Headers.
func IsCredential(name string) bool {
	for _, known := range [...]string{"Authorization", "Cookie", "Proxy-Authorization", "Set-Cookie"} {
		if len(name) == len(known) && strings.EqualFold(name, known) {
			return true
		}
	}
	return false
}

// WithoutCredentials returns values of the event's row with null for each credential among the row's headers that the mapping does not
// publish. They make the same message. values is not changed.
func (ev *Event) WithoutCredentials(columns []Column, values decoder.Tuple) decoder.Tuple {
	if ev.from == nil || ev.Table.Changes {
		return values
	}
	values = slices.Clone(values)
	for i, c := range columns[:min(len(columns), len(values))] {
		holders, published := ev.from.pathsInto(c.Name)
		if len(holders) == 0 {
			continue
		}
		doc := values[i].Data
		if c.TypeOID == oidBytea {
			doc, _ = appendBytea(nil, doc) // a damaged one is searched as far as it was read
		}
		for _, holder := range holders {
			if cleared := clearCredentials(doc, holder, published); cleared != nil {
				doc, values[i].Data = cleared, textOf(c.TypeOID, cleared)
			}
		}
	}
	return values
}

// pathsInto returns the paths into a column at which objects of headers lie, and those whose values are published as they are. An empty path
// stands for the whole column.
func (b *Binding) pathsInto(column string) (holders, published [][]jsonpath.Step) {
	if column == DefaultColumns(KindEvent).Headers { // an unreadable row is kept with its unmapped columns
		holders = append(holders, nil)
	}
	for p, name := range b.name {
		switch {
		case name != column:
		case part(p) == partHeaders:
			holders = append(holders, nil)
		default:
			published = append(published, nil)
		}
	}

	for i := range b.readers {
		r := &b.readers[i]
		if !slices.Contains(r.Reads(), column) {
			continue
		}
		var path []jsonpath.Step
		if r.Path != "" {
			path, _ = jsonpath.Parse(r.Path) // the configuration has validated it
		}
		if r.part == partHeaders && r.Column != "" {
			holders = append(holders, path)
			continue
		}
		published = append(published, path)
		if r.part == parts && len(path) > 0 { // one header of several
			holders = append(holders, path[:len(path)-1])
		}
	}
	return holders, published
}

// clearCredentials returns a copy of doc with null for the credentials in the object at holder, except those on a published path. It returns
// nil if there are none. The object may be encoded as a string. Invalid JSON is searched up to its error.
func clearCredentials(doc []byte, holder []jsonpath.Step, published [][]jsonpath.Step) (cleared []byte) {
	if slices.ContainsFunc(published, func(path []jsonpath.Step) bool { return len(path) == 0 }) {
		return nil
	}
	if len(holder) == 0 && bytes.HasPrefix(doc, quote) && IsJSON(doc) {
		if inner := clearCredentials(unquote(bytes.TrimSpace(doc)), nil, nil); inner != nil {
			cleared, _ = json.Marshal(string(inner)) // every string can be encoded
		}
		return cleared
	}

	s := pathSearch{Scanner: jsonpath.Scan(doc), doc: doc}
	s.Space()
	end, copied := s.Begin(), 0
	for i := 0; end != 0 && (i == 0 || s.Token(',')); i++ {
		name, ok := s.name(end)
		s.Space()
		start := s.Offset()
		if !ok || !s.Skip() {
			break
		}
		if name != nil {
			name = unquote(name)
		}

		var value []byte
		switch inside := pathsBelow(published, name, i); {
		case len(holder) > 0 && leadsTo(holder[0], name, i):
			value = clearCredentials(doc[start:s.Offset()], holder[1:], inside)
		case len(holder) == 0 && len(inside) == 0 && IsCredential(string(name)):
			value = []byte("null")
		}
		if value != nil {
			cleared, copied = append(append(cleared, doc[copied:start]...), value...), s.Offset()
		}
	}
	if cleared == nil {
		return nil
	}
	return append(cleared, doc[copied:]...)
}

// pathsBelow returns the rest of each path whose first step leadsTo an item. No path may be empty.
func pathsBelow(paths [][]jsonpath.Step, name []byte, index int) (below [][]jsonpath.Step) {
	for _, path := range paths {
		if leadsTo(path[0], name, index) {
			below = append(below, path[1:])
		}
	}
	return below
}

// leadsTo reports whether a step names the member with a name or, if that is nil, the element at an index.
func leadsTo(step jsonpath.Step, name []byte, index int) bool {
	if name == nil {
		return step.Index == index
	}
	return step.Name == string(name)
}
