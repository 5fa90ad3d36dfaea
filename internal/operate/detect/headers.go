package detect

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

var (
	headerName = regexp.MustCompile(`^[\w.$@-]+$`)
	ownHeader  = regexp.MustCompile(`(?i)^(nats|tidegate|ce)-`)
)

func isHeaderName(name string) bool {
	return headerName.MatchString(name) && !ownHeader.MatchString(name) && !event.IsCredential(name)
}

// rowHeaders checks that the column of headers contains JSON objects, and looks there for the parts that have no column.
// If it does not, the column is unmapped. Objects with refused names stay mapped here: tryHeaders handles them.
func (g *guess) rowHeaders() {
	if g.headers == nil {
		return
	}
	values := g.sample(g.headers, documentRows)
	if !headersFit(values) && !slices.ContainsFunc(values, hasMembers) { // such as a list of pairs
		g.note("Column " + g.headers.Name + " is not published: headers must be a JSON object.")
		g.headers = nil
		g.Keys["columns.headers"] = ""
		return
	}

	members := commonMembers(values)
	if names := among(members, eventTypeNames+" "+topicMembers); g.eventType == nil && names != nil {
		g.propose("columns.event_type", g.headers.member(names[0], anyEvent))
	}
	if names := among(members, "aggregateid partitionkey partitionid orderingkey"); g.aggregateID == nil && names != nil {
		g.propose("columns.aggregate_id", g.headers.member(names[0], anyAggregate))
	}
}

// contextHeaders makes headers of columns such as correlation_id and tenant_id.
func contextHeaders(r *relation, extra map[string]any) {
	for name := range strings.FieldsSeq(contextNames) {
		if c := r.named(name, (*column).isKey); c != nil && isHeaderName(c.Name) {
			extra[c.Name] = c.Name
		}
	}
}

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

// headersSource returns where the mapping takes the rows' headers from. Its Column is "" if there are none, or if they are unmapped.
func headersSource(f *Find, headers *column) field {
	switch chosen := f.Keys["columns.headers"].(type) {
	case field:
		return chosen
	case string:
		return field{Column: chosen}
	}
	return field{Column: headers.name()}
}

// tryHeaders is for rows with headers that would get them parked, such as Nats-Msg-Id. It maps the usable headers one by one.
// It runs after the other steps of mapMessage that fill g.extra, whose headers it keeps.
func (g *guess) tryHeaders() {
	from := headersSource(&g.Find, g.headers)
	c := g.t.column(from.Column)
	if c == nil {
		return
	}
	values := g.sample.headers(c, from.Path)
	strayRows := g.native && most(values, inflight.AcceptsHeaders) // the writers of our own layout know its rules
	if strayRows || headersFit(values) {
		return
	}

	g.Keys["columns.headers"] = ""
	var refused []string
	for _, name := range memberNames(values) {
		if !headerName.MatchString(name) || !inflight.AcceptsHeaders(`{"`+name+`": ""}`) {
			refused = append(refused, name)
		} else if !hasHeader(g.extra, name) && !event.IsCredential(name) {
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

// headers returns the sampled values of a column, or of one of their members if that is not "".
func (sample sampler) headers(c *column, member string) (values []string) {
	for _, v := range sample(c, documentRows) {
		if member != "" {
			v = string(membersOf(v)[member])
		}
		values = append(values, v)
	}
	return values
}

// memberNames returns the sorted names of the members that any of the JSON objects has.
func memberNames(documents []string) []string {
	all := map[string]json.RawMessage{}
	for _, text := range documents {
		maps.Copy(all, membersOf(text))
	}
	return slices.Sorted(maps.Keys(all))
}

// hasHeader reports whether the key headers has this name, in any case.
func hasHeader(extra map[string]any, name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(extra)), func(other string) bool { return strings.EqualFold(name, other) })
}
