package detect

import (
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// fewestAttempts is the lowest limit that a relay is assumed to have.
const fewestAttempts = 3

// countsAttempts reports whether the column is a number of attempts: those made, those left, or their limit.
func (c *column) countsAttempts() bool { return c.isInteger() && c.matches(attemptName) }

// doubtExhausted adds a doubt about pending rows that have used up their attempts.
// askDoubts turns it into a question. If no filter can leave exactly these rows out, the doubt has no entry in g.doubtful.
func (g *guess) doubtExhausted() {
	c, condition := g.exhausted()
	if c == nil || g.only[c.Name] != nil {
		return
	}

	// outboxes[].only takes a list of values. If the exhausted rows have 3 or more attempts, [0, 1, 2] leaves them out.
	lowest, rows := mostListed, 0
	for _, r := range g.tally(outboxsql.Column(c.Name), outboxsql.And(pendingSQL(g.t, g.mark), condition), nil) {
		n, _ := strconv.Atoi(r.value)
		lowest = min(lowest, n)
		rows += r.rows
	}
	if rows == 0 {
		return
	}

	values := distinct(below(lowest), nullOf(c))
	if lowest > 0 && countPending(g.t, g.tally, g.mark, isNoneOf(c, values)) == rows { // all rows have one limit
		g.doubt(c, values, c.Name+" has reached "+strconv.Itoa(lowest))
		return
	}
	// No list of values tells these rows from the others.
	g.doubts = append(g.doubts,
		"it has used up its attempts, by "+c.Name+" ("+rowsHave(rows)+" that; to keep such rows back, delete or mark them first)")
}

// exhausted returns the column that counts attempts, and the condition for rows at which the old relay may have stopped.
// The column is nil if nothing shows a limit. It is also nil for the table of a framework.
func (g *guess) exhausted() (c *column, condition string) {
	if g.Framework != "" {
		return nil, ""
	}
	made := g.t.find(func(c *column) bool { return c.countsAttempts() && !c.matches(limitName) })
	limit := g.t.find(func(c *column) bool { return c.countsAttempts() && c.matches(limitName) })

	switch {
	case limit != nil && limit.matches(leftName): // attempts_left
		return limit, outboxsql.Column(limit.Name) + " <= 0"
	case made != nil && limit != nil: // attempts and max_attempts
		most := outboxsql.Column(limit.Name)
		return made, outboxsql.Column(made.Name) + " >= greatest(" + most + ", 1) AND " + most + " IS NOT NULL"
	case made != nil && g.status == nil && len(g.only) == 0: // attempts alone, and no other column shows abandoned rows
		return made, outboxsql.Column(made.Name) + " >= " + strconv.Itoa(likelyLimit(g.t, g.tally, g.mark, made))
	}
	return nil, ""
}

// likelyLimit returns the highest number of attempts that a pending row has, and at least fewestAttempts.
func likelyLimit(t *relation, counts tally, m mark, made *column) int {
	limit := fewestAttempts
	for _, r := range counts(outboxsql.Column(made.Name), pendingSQL(t, m), nil) {
		n, _ := strconv.Atoi(r.value)
		limit = max(limit, n)
	}
	return limit
}
