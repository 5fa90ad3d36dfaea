package detect

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

// membersOf returns the members of a JSON object, and nil for any other text.
func membersOf(text string) (members map[string]json.RawMessage) {
	if json.Unmarshal([]byte(text), &members) != nil {
		return nil
	}
	return members
}

func hasMembers(text string) bool { return len(membersOf(text)) > 0 }

// headersFit reports whether sampled values can be published as headers. Empty values are no evidence. A few damaged values do not decide,
// but a refused name does, because the application will write it again.
func headersFit(values []string) bool {
	var good, bad int
	for _, v := range values {
		switch accepted := inflight.AcceptsHeaders(v); {
		case !accepted && hasMembers(v):
			return false
		case !accepted:
			bad++
		case hasMembers(v):
			good++
		}
	}
	return bad <= good
}

// headersSource returns where the mapping takes the rows' headers from.
func (g *guess) headersSource() field {
	switch chosen := g.Keys["columns.headers"].(type) {
	case field:
		return chosen
	case string:
		return field{Column: chosen}
	}
	return field{Column: g.headers.name()}
}

// tryHeaders makes messages with the sampled headers. If rows would be parked, it maps the usable headers one by one instead.
func (g *guess) tryHeaders() {
	from := g.headersSource()
	c := g.t.column(from.Column)
	if c == nil {
		return
	}
	var values []string
	names := map[string]json.RawMessage{}
	for _, v := range g.sample(c, documentRows) {
		if from.Path != "" {
			v = string(membersOf(v)[from.Path])
		}
		values = append(values, v)
		maps.Copy(names, membersOf(v))
	}
	strayRows := g.native && most(values, inflight.AcceptsHeaders) // the writers of our own layout know its rules
	if strayRows || headersFit(values) {
		return
	}
	g.Keys["columns.headers"] = ""
	var refused []string
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if !headerName.MatchString(name) || !inflight.AcceptsHeaders(`{"`+name+`": ""}`) {
			refused = append(refused, name)
		} else if !g.hasHeader(name) {
			header := c.member(name, "")
			header.Path = strings.TrimPrefix(from.Path+"."+header.Path, ".")
			g.extra[name] = header
		}
	}
	text := "With the headers in column " + c.Name + " as columns.headers, rows would be parked. " +
		"So only those listed under headers are published: add any that the sampled rows lack."
	if len(refused) > 0 {
		text += " Left out for a reserved or invalid name: " + strings.Join(refused, ", ") + "."
	}
	g.note(text)
}

// hasHeader reports whether the key headers has this name, in any case.
func (g *guess) hasHeader(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(g.extra)), func(other string) bool { return strings.EqualFold(name, other) })
}
