package detect

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mark is the value of the key published.
type mark struct {
	Column, Done, At string
	Pending          []string

	guessed bool     // the table does not show what the values mean
	others  []string // values that are neither pending nor done
}

// findMark returns how the table's own relay marks published rows. Its column is "" if none was recognized.
func (g *guess) findMark() mark {
	at := g.markColumn(func(c *column) bool { return c.isUnsetTime() && c != g.created })
	var m mark
	if c := g.t.named(statusNames, (*column).isKey); c != nil {
		m = g.status(c)
	}
	if m.Column == "" || m.guessed {
		if flag := g.flag(); flag.Column != "" {
			m = flag
		}
	}
	if at == nil && (m.Column == "" || m.guessed) {
		at = g.epochMark()
	}
	if at != nil && (m.Column == "" || m.guessed) {
		if m.Column != "" {
			g.note("The table does not show what the values of " + m.Column + " mean, so only " + at.Name + " marks published rows.")
		}
		return mark{Column: at.Name}
	}
	m.At = at.name()
	return m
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
	indexed := func(c *column) bool {
		name := `"?` + regexp.QuoteMeta(c.Name) + `"?`
		return fits(c) && regexp.MustCompile(`\((`+name+` (IS NULL|= false|IS FALSE|IS NOT TRUE)|NOT `+name+`)\)`).MatchString(g.t.Predicates)
	}
	return cmp.Or(
		g.t.find(func(c *column) bool { return named(c) && outwardName.MatchString(c.folded) }),
		g.t.find(func(c *column) bool { return named(c) && indexed(c) }),
		g.t.find(named),
		g.t.find(func(c *column) bool {
			return indexed(c) && !notMarkName.MatchString(c.folded) && !dueName.MatchString(c.folded)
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

var literal = regexp.MustCompile(`'((?:[^']|'')*)'|(?:^|[ \[(])(\d+)\b`)

// literals returns the strings and integers in an SQL expression.
func literals(sql string) (values []string) {
	for _, m := range literal.FindAllStringSubmatch(sql, -1) {
		if v := strings.ReplaceAll(m[1], "''", "'") + m[2]; v != "" {
			values = append(values, v)
		}
	}
	return values
}

// status returns the mark for a status column, from its default, its allowed values, partial indexes and rows.
func (g *guess) status(c *column) mark {
	allowed := c.Labels
	if allowed == nil && strings.Contains(c.Checks, " = ") {
		allowed = literals(c.Checks)
	}
	compared := regexp.MustCompile(`\b` + regexp.QuoteMeta(c.Name) + `"?\)?(?:::text)? (?:=|<>) [^)\n]*`)
	indexed := literals(strings.Join(compared.FindAllString(g.t.Predicates, -1), " "))
	known := distinct(g.sample(c, labelRows), allowed, indexed)
	m := mark{Column: c.Name, Pending: distinct(literals(c.Default), among(known, pendingLabels))}
	switch {
	case len(m.Pending) > 0:
	case c.isInteger():
		m.Pending = firstNumbers(known, allowed)
	case len(allowed) > 0:
		m.Pending, m.guessed = allowed[:1], true
	default:
		m.Pending, m.guessed = []string{"pending", "PENDING", "Pending", "new", "NEW", "New"}, true
	}
	known = slices.DeleteFunc(known, func(v string) bool { return slices.Contains(m.Pending, v) })
	if done := among(known, doneLabels); len(done) > 0 {
		m.Done = done[0]
	} else if m.Done, m.guessed = guessDone(c, m.Pending[0], known), true; len(allowed) > 0 && !slices.Contains(allowed, m.Done) {
		return mark{}
	}
	m.others = slices.DeleteFunc(known, func(v string) bool { return v == m.Done })
	return m
}

// firstNumbers returns the pending values of an integer status without a default. An enumeration begins with 0 or with 1.
func firstNumbers(known, allowed []string) []string {
	switch {
	case slices.Contains(known, "0"):
	case slices.Contains(allowed, "1"):
		return []string{"1"}
	case len(known) > 0 && known[0] == "2": // most rows are published
		return []string{"0", "1"}
	}
	return []string{"0"}
}

// guessDone returns the likeliest status of published rows: the first other one that means neither failure nor work in progress,
// else a new one in the style of pending.
func guessDone(c *column, pending string, others []string) string {
	for _, v := range others {
		if name := fold(v); !notMarkName.MatchString(name) && !strings.HasSuffix(name, "ing") && !strings.HasPrefix(name, "in") {
			return v
		}
	}
	n, err := strconv.Atoi(pending)
	switch {
	case c.isInteger(), err == nil:
		return strconv.Itoa(n + 1)
	case len(pending) == 1:
		return "S"
	case pending == strings.ToUpper(pending):
		return "SENT"
	case pending == strings.ToLower(pending):
		return "sent"
	}
	return "Sent"
}

// distinct returns the values of the lists, each once.
func distinct(lists ...[]string) (values []string) {
	for _, v := range slices.Concat(lists...) {
		if !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

// finish decides what polling does with published rows.
func (g *guess) finish() {
	m := g.mark
	unknown := cmp.Or(g.t.find(func(c *column) bool {
		return c != g.created && (markName.MatchString(c.folded) || c == g.t.called(statusNames))
	}), g.t.find(g.mayMark))
	switch {
	case g.NotPolled != "":
	case m.Column != "":
		g.setMark(m)
	case g.Deletes:
	case unknown != nil:
		g.NotPolled = "column " + unknown.Name + " may mark published rows, but its values were not understood: " +
			"write the file for a slot, then set source.kind: poll, and published or poll.published: delete"
		g.note("Column " + unknown.Name + " may mark published rows, but its values were not understood: set published.")
	case !g.t.isNamedOutbox():
		g.NotPolled = "no column marks its published rows, and nothing shows that they may be deleted: add a column published_at timestamptz"
	case g.t.named("deletedat", (*column).isUnsetTime) != nil: // its relay deletes rows, and the ORM turns that into a mark
		g.setMark(mark{Column: g.nameOf("deletedat")})
	default:
		g.Deletes = g.t.called(attemptNames) != nil
	}
}

// mayMark reports whether a column has the type of a mark, and a name that does not show another purpose. Polling must not delete
// the rows of such a table: its relay probably keeps them.
func (g *guess) mayMark(c *column) bool {
	name := c.folded
	due := dueName.MatchString(name) && !strings.HasSuffix(name, "time")             // send_time can mean either
	written := createdName.MatchString(name) && !strings.HasPrefix(name, "enqueued") // so can enqueued_at
	if c == g.created || due || written || notMarkName.MatchString(name) || strings.Contains(name, "modif") {
		return false
	}
	return c.Type == "bool" || c.isUnsetTime() || c.isKey() && strings.HasSuffix(name, "status")
}

// setMark sets the keys under published, and notes which rows they leave out.
func (g *guess) setMark(m mark) {
	g.Marks = true
	g.Keys["published.column"] = m.Column
	if c := g.t.column(m.Column); m.Done == "" && c.isInteger() {
		g.checkUnit(c)
	}
	if m.Done != "" {
		g.Keys["published.pending"], g.Keys["published.done"] = m.Pending, m.Done
	}
	if m.At != "" {
		g.Keys["published.at"] = m.At
	}
	if m.guessed {
		g.note("Check published: the table does not show what the values of " + m.Column + " mean. Guessed: " +
			strings.Join(m.Pending, " or ") + " before a row is published, " + m.Done + " after.")
	}
	if len(m.others) > 0 {
		g.note("Polling and the first start leave out rows whose " + m.Column + " is " + list(m.others) + ". To publish them, add the value to published.pending.")
	}
	if c := g.t.column(m.Column); m.Done != "" && !c.NotNull && c.Default == "" {
		g.note("Polling and the first start leave out rows whose " + m.Column + " is NULL.")
	}
}

// list returns the first few values as text.
func list(values []string) string {
	const shown = 8
	if len(values) > shown {
		values = append(values[:shown:shown], "…")
	}
	return strings.Join(values, ", ")
}
