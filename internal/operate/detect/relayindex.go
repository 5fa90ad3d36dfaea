package detect

import "slices"

// relayIndexes returns the terms of the partial indexes that select pending rows. Without a mark, every partial index does.
func relayIndexes(r *relation, m mark) [][]term {
	c := r.column(m.Column)
	if c == nil {
		return r.indexes()
	}

	selectsPending := func(t term) bool {
		listsPending := !t.excludes && overlap(t.values, m.Pending)
		return t.column == c && (t.isUnset() || listsPending)
	}
	return those(r.indexes(), func(terms []term) bool { return slices.ContainsFunc(terms, selectsPending) })
}

func hasRelayIndex(r *relation, m mark) bool { return m.Column != "" && len(relayIndexes(r, m)) > 0 }

// followIndex takes over the conditions that all of the old relay's indexes have besides the mark.
// One that may only serve a query becomes a doubt. Without a mark, it takes only those about failures.
func (g *guess) followIndex() {
	for _, t := range commonTerms(relayIndexes(g.t, g.mark)) {
		if !g.mayFilter(t) {
			continue
		}

		const because = "the index of the old relay has that condition"
		c, marked := t.column, g.mark.Column != ""
		switch {
		case t.leavesOutFailed(): // dead_at IS NULL, or attempts < 5
			restrict(&g.Find, g.only, c, t.values, because)
		case marked && t.isUnset(): // sent_at IS NULL AND paused_at IS NULL
			restrict(&g.Find, g.only, c, t.values, because)
			g.holds = append(g.holds, c)
		case marked && (c.isKey() || c.isBool()): // sent_at IS NULL AND region = 'eu', which may only serve one query
			g.doubt(c, t.values, c.Name+" is not "+list(t.values)+", as an index requires")
		}
	}
}

// commonTerms returns the terms that every index has.
func commonTerms(indexes [][]term) []term {
	if len(indexes) == 0 {
		return nil
	}
	common := indexes[0]
	for _, terms := range indexes[1:] {
		common = those(common, func(t term) bool { return slices.ContainsFunc(terms, t.equals) })
	}
	return common
}

// mayFilter reports whether a term of the old relay's index can become a condition of the key only.
func (g *guess) mayFilter(t term) bool {
	c := t.column
	passes := c == g.due || c.matches(lockName, retryName) // a delay or a lock ends
	if t.excludes || passes || g.isDecided(c) {
		return false
	}

	initial := literals(c.Default)
	selectsNewRows := initial == nil || t.selects(initial[0])
	return selectsNewRows
}

// leavesOutFailed reports whether the term leaves out the rows that have failed, or have done so too often.
func (t term) leavesOutFailed() bool {
	lacksFailure := t.isUnset() && t.column.matches(deadName, errorName)
	return lacksFailure || t.column.countsAttempts()
}
