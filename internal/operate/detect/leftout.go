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
// NULL alone becomes null, and integers lose their quotes. An empty filter becomes {}, for which Find.Answer removes the key.
func (f filter) value() map[string]any {
	all := map[string]any{}
	for name, values := range f {
		if slices.Equal(values, []string{event.Null}) {
			all[name] = nil
			continue
		}
		items := labels(values).items()
		for i, v := range values {
			if n, err := strconv.Atoi(v); err == nil && strconv.Itoa(n) == v {
				items[i] = n
			}
		}
		all[name] = items
	}
	return all
}

// leaveOut sets the key only, for pending rows that the old relay does not send. It asks about those that it may have abandoned.
func (g *guess) leaveOut() {
	g.followIndex()
	for _, c := range g.t.columns {
		if c.Generated || g.isDecided(c) || g.doubtful[c.Name] != nil {
			continue
		}
		if g.status != nil && c == g.status.column {
			g.leaveOutByStatus(g.status)
		} else if c.isSwitch() {
			g.leaveOutBySwitch(c)
		}
	}
	if len(g.doubts) == 0 {
		g.doubtExhausted()
	}

	if len(g.only) > 0 {
		g.Keys["only"] = g.only.value()
	}
	g.askDoubts()
}

// isDecided reports whether a column is in the message, the mark or the filter already.
func (g *guess) isDecided(c *column) bool {
	return g.hasPart(c) || g.mark.has(c) || g.only[c.Name] != nil
}

// leaveOutByStatus is for a status beside the mark, which is a time or a flag.
func (g *guess) leaveOutByStatus(s *status) {
	c := s.column
	switch {
	case s.hasNoDone() && slices.ContainsFunc(without(s.known, s.pending...), s.mayBeUnfinished):
		g.doubt(c, distinct(s.pending, nullOf(c)), c.Name+" shows a failure or work in progress")
	case s.hasNoDone(): // only pending and failed are allowed
		restrict(&g.Find, g.only, c, distinct(s.pending, nullOf(c)), "its other values show failures or work in progress")
	case s.pending != nil && slices.ContainsFunc(s.known, isOtherState): // the old relay may try failed rows again
		g.doubt(c, distinct(except(s.known, isOtherState), nullOf(c)), c.Name+" shows a failure")
	}
}

// leaveOutBySwitch is for a time or a flag beside the mark.
func (g *guess) leaveOutBySwitch(c *column) {
	switch {
	case c.matches(deadName) && c.matches(domainName): // deleted or cancelled_at, which may describe the event's entity
		g.doubt(c, unset(c), c.Name+" is set")
	case c.matches(deadName): // dead_at
		restrict(&g.Find, g.only, c, unset(c), "the old relay appears to give rows up with it")
	case c.matches(failedName) && mayBeFinal(g.t, g.tally, g.mark, c): // failed_at
		g.doubt(c, unset(c), c.Name+" is set")
	}
}

// mayBeFinal reports whether nothing shows that the old relay tries a row again after it has set a column for a failure.
func mayBeFinal(r *relation, counts tally, m mark, failed *column) bool {
	if m.Pending != nil || hasRelayIndex(r, m) { // the status or the index would show it
		return false
	}
	sentAfterFailure := counts.count(outboxsql.And(doneSQL(r, m), isSet(failed)))
	return sentAfterFailure == 0
}

// restrict publishes only the rows in which a column has one of some values.
func restrict(f *Find, only filter, c *column, values []string, because string) {
	only[c.Name] = values
	f.note("Only rows whose " + c.Name + " is " + list(values) + " are published, because " + because + ".")
}

// doubt records that perhaps only the rows are to be published in which a column has one of some values. others describes the rest.
func (g *guess) doubt(c *column, values []string, others string) {
	g.doubtful[c.Name] = values
	g.doubts = append(g.doubts, others+" ("+rowsHave(countPending(g.t, g.tally, g.mark, isNoneOf(c, values)))+" that)")
}

// askDoubts asks one question for all doubts, unless a framework has asked about the key only.
// An answer replaces the whole key, so both answers include g.only. Without g.doubtful no filter can say "no", and "yes" is the only answer.
func (g *guess) askDoubts() {
	isAsked := slices.ContainsFunc(g.forSlot, func(q config.Question) bool { return q.Key == "only" })
	if len(g.doubts) == 0 || isAsked {
		return
	}

	q := config.Question{
		Key:  "only",
		Text: "Is a pending row to be published if " + strings.Join(g.doubts, ", or ") + "? The old relay may leave it out.",
	}
	if len(g.doubtful) > 0 {
		maps.Copy(g.doubtful, g.only)
		q.Answers = append(q.Answers, config.Answer{Value: g.doubtful.value(), Meaning: "no, such rows are never published"})
	}
	q.Answers = append(q.Answers, config.Answer{Value: g.only.value(), Meaning: "yes, such rows are published too"})
	g.ask(q)
}

// unset returns the values of a time or a flag that is not set.
func unset(c *column) []string {
	if c.isBool() {
		return append([]string{"false"}, nullOf(c)...)
	}
	return []string{event.Null}
}
