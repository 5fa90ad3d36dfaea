package detect

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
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

// leaveOut sets the key only, for pending rows that the old relay does not send. It asks about those that it may have abandoned.
func (g *guess) leaveOut() {
	g.followIndex()
	for _, c := range g.t.columns {
		switch {
		case c.Generated || g.hasPart(c) || c.Name == g.mark.Column || c.Name == g.mark.At || g.only[c.Name] != nil || g.doubtful[c.Name] != nil:
		case g.status != nil && c == g.status.column:
			if s := g.status; s.hasNoDone() {
				g.restrict(c, distinct(s.pending, nullOf(c)), "its other values show failures or work in progress")
			} else if s.pending != nil && slices.ContainsFunc(s.known, isOtherState) {
				g.doubt(c, distinct(slices.DeleteFunc(slices.Clone(s.known), isOtherState), nullOf(c)), c.Name+" shows a failure")
			}
		case !c.isUnsetTime() && c.Type != "bool" || strings.HasPrefix(c.folded, "last"):
		case deadName.MatchString(c.folded) && domainName.MatchString(c.folded):
			g.doubt(c, unset(c), c.Name+" is set")
		case deadName.MatchString(c.folded):
			g.restrict(c, unset(c), "the old relay appears to give rows up with it")
		case failedName.MatchString(c.folded) && g.mark.Pending == nil && !g.hasRelayIndex() && g.count(outboxsql.And(g.done(), isSet(c))) == 0:
			g.doubt(c, unset(c), c.Name+" is set")
		}
	}
	if len(g.doubts) == 0 {
		g.doubtExhausted()
	}
	if len(g.only) > 0 {
		g.Keys["only"] = g.only.value()
	}
	if len(g.doubts) == 0 || slices.ContainsFunc(g.forSlot, func(q config.Question) bool { return q.Key == "only" }) {
		return
	}
	q := config.Question{Key: "only", Text: "Is a pending row to be published if " + strings.Join(g.doubts, ", or ") + "? The old relay may leave it out."}
	if len(g.doubtful) > 0 {
		maps.Copy(g.doubtful, g.only)
		q.Answers = []config.Answer{{Value: g.doubtful.value(), Meaning: "no, such rows are never published"}}
	}
	q.Answers = append(q.Answers, config.Answer{Value: g.only.value(), Meaning: "yes, such rows are published too"})
	g.ask(q)
}

// doubt records that perhaps only the rows are to be published in which a column has one of some values. others describes the rest.
func (g *guess) doubt(c *column, values []string, others string) {
	g.doubtful[c.Name] = values
	g.doubts = append(g.doubts, others+" ("+rowsHave(g.count(outboxsql.And(g.pending(), isOneOf(c, values)+" IS NOT TRUE")))+" that)")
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
		switch initial := literals(c.Default); {
		case !common || t.excludes || own || passes || g.hasPart(c):
		case initial != nil && !slices.Contains(t.values, initial[0]): // it is no index of new rows
		case givesUp, g.mark.Column != "" && t.isUnset():
			g.restrict(c, t.values, "the index of the old relay has that condition")
		case g.mark.Column != "" && (c.isKey() || c.Type == "bool"):
			g.doubt(c, t.values, c.Name+" is not "+list(t.values)+", as an index requires")
		}
	}
}

// exhausted returns the column that counts attempts, and the condition for rows at which the old relay may have stopped. Without a column
// for the limit, that is a guess, and a status would show such rows.
func (g *guess) exhausted() (c *column, condition string) {
	counts := func(is func(*column) bool) *column {
		return g.t.find(func(c *column) bool { return c.isInteger() && attemptName.MatchString(c.folded) && is(c) })
	}
	isLimit := func(c *column) bool { return limitName.MatchString(c.folded) }
	c, limit := counts(func(c *column) bool { return !isLimit(c) }), counts(isLimit)
	switch {
	case g.Framework != "":
	case limit != nil && leftName.MatchString(limit.folded):
		return limit, outboxsql.Column(limit.Name) + " <= 0"
	case c != nil && limit != nil:
		return c, outboxsql.Column(c.Name) + " >= greatest(" + outboxsql.Column(limit.Name) + ", 1) AND " + outboxsql.Column(limit.Name) + " IS NOT NULL"
	case c != nil && g.status == nil && len(g.only) == 0:
		at := 3
		for _, r := range g.tally(outboxsql.Column(c.Name), g.pending(), nil) {
			n, _ := strconv.Atoi(r.value)
			at = max(at, n)
		}
		return c, outboxsql.Column(c.Name) + " >= " + strconv.Itoa(at)
	}
	return nil, ""
}

// doubtExhausted adds a doubt about pending rows that have used up their attempts.
func (g *guess) doubtExhausted() {
	c, condition := g.exhausted()
	if c == nil || g.only[c.Name] != nil {
		return
	}
	lowest, rows := mostListed, 0
	for _, r := range g.tally(outboxsql.Column(c.Name), outboxsql.And(g.pending(), condition), nil) {
		n, _ := strconv.Atoi(r.value)
		lowest, rows = min(lowest, n), rows+r.rows
	}
	values := distinct(below(lowest), nullOf(c))
	switch {
	case rows == 0:
	case lowest > 0 && g.count(outboxsql.And(g.pending(), isOneOf(c, values)+" IS NOT TRUE")) == rows:
		g.doubt(c, values, c.Name+" has reached "+strconv.Itoa(lowest))
	default: // no list of values tells them from the others
		g.doubts = append(g.doubts, "it has used up its attempts, by "+c.Name+" ("+rowsHave(rows)+" that; to keep such rows back, delete or mark them first)")
	}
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
