package detect

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// mark is the value of the key published.
type mark struct {
	Column  string `json:"column,omitempty" yaml:"column,omitempty"`
	Pending labels `json:"pending,omitempty" yaml:"pending,omitempty"`
	Done    string `json:"done,omitempty" yaml:"done,omitempty"`
	At      string `json:"at,omitempty" yaml:"at,omitempty"`

	others []string // values that are neither pending nor done
	open   *status  // the table does not show what all of its values mean
}

// findMark returns how the table's own relay marks published rows. Its column is "" if none was recognized.
//
// A status outranks a time, because many relays set the time at every attempt, also at one that fails.
func (g *guess) findMark() mark {
	at, flag := g.timeMark(), g.flag()
	c := g.statusColumn()
	if c == nil && flag.Done != "" && !g.isFlag(flag) {
		c, flag = g.t.column(flag.Column), mark{}
	}
	if c != nil {
		g.status = g.readStatus(c, at)
	}
	switch s := g.status; {
	case s != nil && len(s.terms) == 0 && g.isIndexed(at) && (s.isContradicted() || s.initial == nil && s.group(s.done).clean == 0):
	case s != nil && s.pending != nil && s.done != "" && !s.isUnused() && !s.isContradicted():
		return s.mark()
	case flag.Column != "":
		flag.At = at.name()
		return flag
	case s != nil && (!s.hasNoDone() || at == nil):
		m := s.mark()
		if g.Deletes = s.hasNoDone(); !g.Deletes {
			m.open = s
		}
		return m
	case at == nil:
		at = g.epochMark()
	}
	return mark{Column: at.name()}
}

// isIndexed reports whether a partial index selects the rows in which a column is not set.
func (g *guess) isIndexed(c *column) bool {
	return c != nil && slices.ContainsFunc(g.t.terms(c), term.isUnset)
}

func (g *guess) timeMark() *column {
	return g.markColumn(func(c *column) bool { return c.isUnsetTime() && c != g.created })
}

// epochMark returns a bigint column that is NULL until it gets the time of publication, or nil. A small value, such as 0, may mean pending.
func (g *guess) epochMark() *column {
	c := g.markColumn(func(c *column) bool {
		return c.Type == "int8" && !c.NotNull && c.Default == "" && markName.MatchString(c.folded)
	})
	if c == nil || !every(g.sample(c, labelRows), func(v string) bool { return len(v) >= len("1000000000") && v[0] != '-' }) {
		return nil
	}
	return c
}

// checkUnit rules out polling if the table counts time in another unit than polling writes.
func (g *guess) checkUnit(c *column) {
	times := g.sample(c, labelRows)
	if len(times) == 0 && g.created != nil && g.created.isInteger() {
		times = g.sample(g.created, documentRows)
	}
	if !most(times, inMillis) {
		g.NotPolled = "polling would write epoch milliseconds to " + c.Name + ", but the table uses another unit"
	}
}

// markColumn returns a column that fits, and that is named like a mark or is in the condition of a partial index.
func (g *guess) markColumn(fits func(*column) bool) *column {
	named := func(c *column) bool { return fits(c) && markName.MatchString(c.folded) }
	outward := func(c *column) bool { return named(c) && outwardName.MatchString(c.folded) }
	indexed := func(c *column) bool { return fits(c) && g.isIndexed(c) }
	return cmp.Or(
		g.t.find(func(c *column) bool { return outward(c) && indexed(c) }),
		g.t.find(func(c *column) bool { return named(c) && indexed(c) }),
		g.t.find(outward),
		g.t.find(func(c *column) bool { return named(c) && sentName.MatchString(c.folded) }),
		g.t.find(named),
		g.t.find(func(c *column) bool {
			return indexed(c) && !notMarkName.MatchString(c.folded) && !deadName.MatchString(c.folded) && !dueName.MatchString(c.folded)
		}),
	)
}

// flag returns a mark that is a boolean, or a small integer or letter that is used as one.
func (g *guess) flag() mark {
	isBool := func(c *column) bool { return c.Type == "bool" }
	if c := g.markColumn(isBool); c != nil {
		return mark{Column: c.Name}
	}
	if c := g.t.named("pending ispending unpublished unsent", isBool); c != nil {
		return mark{Column: c.Name, Pending: []string{"true"}, Done: "false"}
	}
	if c := g.markColumn(func(c *column) bool { return c.isInteger() && c.Type != "int8" && (c.NotNull || c.Default != "") }); c != nil {
		return mark{Column: c.Name, Pending: []string{"0"}, Done: "1"}
	}
	if c := g.markColumn(func(c *column) bool { return c.isText() && slices.Contains(literals(c.Default+" "+c.Checks), "N") }); c != nil {
		return mark{Column: c.Name, Pending: []string{"N"}, Done: "Y"}
	}
	return mark{}
}

// isFlag reports whether a number that is named like a flag has no third value.
func (g *guess) isFlag(m mark) bool {
	c := g.t.column(m.Column)
	return !c.isInteger() || len(without(distinct(g.sample(c, labelRows), literals(c.Default+" "+c.Checks)), "0", "1")) == 0
}

// pending returns the condition for the rows that the mark shows as pending.
func (g *guess) pending() string {
	c := g.t.column(g.mark.Column)
	switch {
	case c == nil:
		return "true"
	case g.mark.Pending != nil:
		return isOneOf(c, g.mark.Pending)
	case c.Type == "bool":
		return outboxsql.Column(c.Name) + " IS NOT TRUE"
	}
	return isOneOf(c, []string{event.Null})
}

// finish decides which rows go out, and what polling does with them afterwards.
func (g *guess) finish(all []*relation) {
	if g.store {
		return
	}
	position := g.positionTable(all)
	var unknown []*column
	if g.mark.Column == "" {
		unknown = slices.DeleteFunc(slices.Clone(g.t.columns), func(c *column) bool { return !g.mayMark(c) })
	}
	switch {
	case g.mark.open != nil:
		g.askStatus(g.mark.open)
	case g.mark.Pending != nil:
		g.setValues()
	case g.mark.Column != "":
		g.setMark(g.mark)
		g.askRival()
	case g.Deletes:
	case position != "" && (len(unknown) == 0 || g.NotPolled != ""):
		g.NotPolled = cmp.Or(g.NotPolled, "its relay appears to keep its position in "+position+", so its rows must not be marked or deleted")
		g.note("Table " + position + " appears to hold the offsets or deliveries of its relay, which tidegate does not read: rows that the relay has sent are " +
			"published again. To avoid that, let the relay catch up, and set slot.snapshot to skip (docs/your-outbox.md#take-over).")
	case g.NotPolled != "":
	case len(unknown) > 0:
		g.askColumn(unknown)
	case !g.t.isNamedOutbox():
		g.NotPolled = "no column marks its published rows, and nothing shows that they may be deleted: add a column published_at timestamptz"
	case g.t.named("deletedat", (*column).isUnsetTime) != nil: // its relay deletes rows, and the ORM turns that into a mark
		g.mark = mark{Column: g.nameOf("deletedat")}
		g.setMark(g.mark)
	default:
		g.Deletes = g.t.called(attemptNames) != nil
	}
	g.leaveOut()
}

// positionTable returns the name of a table in which the outbox's relay appears to keep its position, or "".
func (g *guess) positionTable(all []*relation) string {
	schema, _, _ := strings.Cut(g.Table, ".")
	own := strings.Fields(words(g.t.bareName()))
	for _, t := range all {
		name := words(t.bareName())
		related := outboxTable.MatchString(name) || strings.Contains(name, "relay") || len(own) > 0 && every(own, func(w string) bool { return strings.Contains(name, w) })
		refers := t.find(func(c *column) bool { return c.RefersTo == g.Table }) != nil
		cursor := related && positionTable.MatchString(name) || t.find(func(c *column) bool { return cursorName.MatchString(c.folded) }) != nil
		if t != g.t && (refers || cursor && strings.HasPrefix(t.Name, schema+".")) {
			return t.Name
		}
	}
	return ""
}

// hasPart reports whether a column is a part of the message.
func (g *guess) hasPart(c *column) bool {
	return slices.Contains([]*column{g.id, g.payload, g.eventType, g.aggregateType, g.aggregateID, g.topic, g.headers, g.created, g.version}, c)
}

// mayMark reports whether a column has the name or the type of a mark, and a name that does not show another purpose. The table's relay
// then probably keeps its rows.
func (g *guess) mayMark(c *column) bool {
	name := c.folded
	written := createdName.MatchString(name) && !strings.HasPrefix(name, "enqueued") // enqueued_at can mean either
	switch {
	case c.Generated || g.hasPart(c) || c == g.due && !g.mayBeMark(c):
		return false
	case markName.MatchString(name), c == g.t.called(statusNames):
		return true
	case written || notMarkName.MatchString(name) || deadName.MatchString(name) || strings.Contains(name, "modif"):
		return false
	}
	switch {
	case c.Type == "bool", c.isUnsetTime(), c.isKey() && (strings.HasSuffix(name, "status") || strings.HasSuffix(name, "state")):
		return true
	case !c.isKey() || c.Unique || g.Kind != "event" || noStatusName.MatchString(name) || attemptName.MatchString(name) || lockName.MatchString(name):
		return false
	}
	const fewest, most = 2, 5 // values of a status
	n := len(g.values(c))
	return len(g.t.terms(c)) > 0 || literals(c.Default) != nil && !c.Counted || n >= fewest && n <= most
}

// mayBeMark reports whether a column that is named like a delay, such as send_at, can also be the time at which a row was sent.
func (g *guess) mayBeMark(c *column) bool { return c.isUnsetTime() && eitherName.MatchString(c.folded) }

// setMark sets the keys under published, and notes which rows they leave out.
func (g *guess) setMark(m mark) {
	g.putMark(m)
	c := g.t.column(m.Column)
	if m.Pending == nil && c.isInteger() {
		g.checkUnit(c)
	}
	if others := without(m.others, among(m.others, doneLabels)...); len(others) > 0 && (m.Done != "" || g.Deletes) {
		g.note("Polling and the first start leave out rows whose " + m.Column + " is " + list(visible(others)) + ". To publish them, add the value to published.pending.")
	}
	if m.Pending != nil && c.startsAsNull() && !slices.Contains(m.Pending, event.Null) {
		g.note("Polling and the first start leave out rows whose " + m.Column + " is NULL. To publish them, add null to the list published.pending.")
	}
	if s := g.status; s != nil && s.Name == m.Column && s.isInteger() && s.initial == nil && len(s.terms) == 0 {
		g.note(m.Column + " has no default. " + list(without(m.Pending, event.Null)) + " was taken for pending, because it is the first state or its rows were not sent.")
	}
}

// putMark sets the keys under published. A mark that has pending values, and none for done, selects rows that polling deletes.
func (f *Find) putMark(m mark) {
	f.Marks = m.Column != "" && (m.Pending == nil || m.Done != "")
	for key, value := range map[string]string{"column": m.Column, "done": m.Done, "at": m.At} {
		if value != "" {
			f.Keys["published."+key] = value
		}
	}
	if m.Pending != nil {
		f.Keys["published.pending"] = m.Pending
	}
}

// nextNumber returns the lowest integer above the first value that is none of the values. NULL counts as 0.
func nextNumber(values []string) string {
	n, _ := strconv.Atoi(values[0])
	n++
	for slices.Contains(values, strconv.Itoa(n)) {
		n++
	}
	return strconv.Itoa(n)
}

// list returns the first few values as text.
func list(values []string) string {
	const shown = 8
	if len(values) > shown {
		values = append(values[:shown:shown], "…")
	}
	texts := make([]string, len(values))
	for i, v := range values {
		if texts[i] = string(stray.Replace([]byte(v))); v == event.Null {
			texts[i] = "NULL"
		}
	}
	return strings.Join(texts, ", ")
}

// Visible returns a value of a mark in quotes if it could be overlooked or misread without them.
func Visible(value string) string {
	if value == "" || strings.TrimSpace(value) != value || strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(value)
	}
	return value
}

func visible(values []string) (shown []string) {
	for _, value := range values {
		if value != event.Null {
			value = Visible(value)
		}
		shown = append(shown, value)
	}
	return shown
}
