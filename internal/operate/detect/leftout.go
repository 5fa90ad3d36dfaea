package detect

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/table"
)

// filter is the value of the key only: the values that each column must have.
type filter map[string][]string

// value returns the filter as it is written into the file.
func (f filter) value() map[string]any {
	all := map[string]any{}
	for name, values := range f {
		items := make([]any, len(values))
		for i, v := range values {
			if n, err := strconv.Atoi(v); err == nil && strconv.Itoa(n) == v {
				items[i] = n
			} else if v != event.Null {
				items[i] = v
			}
		}
		if all[name] = items; len(items) == 1 && values[0] == event.Null {
			all[name] = nil
		}
	}
	return all
}

// leaveOut sets the key only, for pending rows that the old relay does not send. It asks about those that it may have given up.
func (g *guess) leaveOut() {
	g.followIndex()
	doubtful := filter{}
	var why []string
	doubt := func(c *column, values []string, text string) {
		doubtful[c.Name] = values
		why = append(why, text+" ("+rowsHave(g.count(table.And(g.pending(), isOneOf(c, values)+" IS NOT TRUE")))+" that)")
	}
	for _, c := range g.t.columns {
		switch {
		case c.Generated || g.hasPart(c) || c.Name == g.mark.Column || c.Name == g.mark.At || g.only[c.Name] != nil:
		case g.status != nil && c == g.status.column:
			if s := g.status; s.hasNoDone() {
				g.restrict(c, s.pending, "its other values show failures or work in progress")
			} else if s.pending != nil && slices.ContainsFunc(s.known, isOtherState) {
				doubt(c, slices.DeleteFunc(slices.Clone(s.known), isOtherState), c.Name+" shows a failure")
			}
		case !c.isUnsetTime() && c.Type != "bool" || strings.HasPrefix(c.folded, "last"):
		case deadName.MatchString(c.folded) && domainName.MatchString(c.folded):
			doubt(c, unset(c), c.Name+" is set")
		case deadName.MatchString(c.folded):
			g.restrict(c, unset(c), "the old relay appears to give rows up with it")
		case failedName.MatchString(c.folded) && g.mark.Pending == nil && !g.hasRelayIndex() && g.count(table.And(g.done(), isSet(c))) == 0:
			doubt(c, unset(c), c.Name+" is set")
		}
	}
	if c, attempts := g.exhausted(); c != nil && len(g.only)+len(doubtful) == 0 {
		doubt(c, distinct(below(attempts), nullOf(c)), c.Name+" has reached "+strconv.Itoa(attempts))
	}
	if len(g.only) > 0 {
		g.Keys["only"] = g.only.value()
	}
	if len(doubtful) > 0 && !slices.ContainsFunc(g.forSlot, func(q config.Question) bool { return q.Key == "only" }) {
		maps.Copy(doubtful, g.only)
		g.ask(config.Question{Key: "only", Text: "Has the old relay given up a pending row if " + strings.Join(why, ", or ") + "?", Answers: []config.Answer{
			{Value: doubtful.value(), Meaning: "yes, such rows are never published"},
			{Value: g.only.value(), Meaning: "no, it tries them again, so they are published"},
		}})
	}
}

// restrict publishes only the rows in which a column has one of some values.
func (g *guess) restrict(c *column, values []string, because string) {
	g.only[c.Name] = values
	g.note("Only rows whose " + c.Name + " is " + list(values) + " are published, because " + because + ".")
}

// done returns the condition for the rows that are not pending.
func (g *guess) done() string { return "(" + g.pending() + ") IS NOT TRUE" }

// relayIndexes returns the terms of the partial indexes that select pending rows. Without a mark, every partial index does.
func (g *guess) relayIndexes() [][]term {
	c := g.t.column(g.mark.Column)
	return slices.DeleteFunc(g.t.indexes(), func(terms []term) bool {
		return c != nil && !slices.ContainsFunc(terms, func(t term) bool {
			return t.column == c && (t.isUnset() || !t.excludes && len(without(t.values, g.mark.Pending...)) < len(t.values))
		})
	})
}

func (g *guess) hasRelayIndex() bool { return g.mark.Column != "" && len(g.relayIndexes()) > 0 }

// followIndex takes over the conditions that all of the old relay's indexes have besides the mark. It leaves out locks and delays, which
// pass, and conditions on the message, which may only serve one kind of query.
func (g *guess) followIndex() {
	indexes := g.relayIndexes()
	if len(indexes) == 0 {
		return
	}
	for _, t := range indexes[0] {
		c := t.column
		common := !slices.ContainsFunc(indexes, func(terms []term) bool {
			return !slices.ContainsFunc(terms, func(u term) bool {
				return u.column == c && u.excludes == t.excludes && slices.Equal(u.values, t.values)
			})
		})
		givesUp := t.isUnset() && (deadName.MatchString(c.folded) || errorName.MatchString(c.folded)) || c.isInteger() && attemptName.MatchString(c.folded)
		own := c.Name == g.mark.Column || c.Name == g.mark.At || g.only[c.Name] != nil
		passes := lockName.MatchString(c.folded) || c == g.due || retryName.MatchString(c.folded)
		if common && !t.excludes && !own && !passes && !g.hasPart(c) && (givesUp || g.mark.Column != "" && (c.isKey() || c.Type == "bool" || t.isUnset())) {
			g.restrict(c, t.values, "the index of the old relay has that condition")
		}
	}
}

// exhausted returns the column that counts attempts, and its highest value in a pending row, if the old relay may have stopped there.
// A table with a status would show that.
func (g *guess) exhausted() (c *column, attempts int) {
	isLimit := func(c *column) bool { return limitName.MatchString(c.folded) }
	counts := func(c *column) bool { return c.isInteger() && attemptName.MatchString(c.folded) }
	c = g.t.find(func(c *column) bool { return counts(c) && !isLimit(c) })
	if c == nil || g.status != nil || g.Framework != "" {
		return nil, 0
	}
	const usualLimit = "3"
	limit := usualLimit
	if l := g.t.find(func(c *column) bool { return counts(c) && isLimit(c) }); l != nil {
		limit = "greatest(coalesce(" + table.Column(l.Name) + ", " + usualLimit + "), 1)"
	}
	for _, r := range g.tally(table.Column(c.Name), table.And(g.pending(), table.Column(c.Name)+" >= "+limit), nil) {
		n, _ := strconv.Atoi(r.value)
		attempts = max(attempts, min(n, mostListed))
	}
	if attempts == 0 {
		return nil, 0
	}
	return c, attempts
}

// unset returns the values of a time or a flag that is not set.
func unset(c *column) []string {
	if c.Type == "bool" {
		return append([]string{"false"}, nullOf(c)...)
	}
	return []string{event.Null}
}

func nullOf(c *column) []string {
	if c.NotNull {
		return nil
	}
	return []string{event.Null}
}
