package detect

import (
	"cmp"
	"slices"
)

// findMark returns how the table's own relay marks published rows. Its column is "" if none was recognized.
//
// A status outranks a flag and a time, because many relays set the time at every attempt, also at one that fails.
// It also sets g.status if the table has a status, and g.Deletes if that allows no value for published rows. g.due must be set before.
func (g *guess) findMark() mark {
	at, flag := timeMark(g.t, g.created), g.t.flag()
	if g.t.onlyFilters(flag, at) { // such as paused, in an index with sent_at
		flag = mark{}
	}
	state := g.statusColumn()
	if state == nil && hasThirdValue(g.t, g.sample, flag) { // such as processed with 0, 1 and 2
		state, flag = g.t.column(flag.Column), mark{}
	}
	if state == nil {
		return plainMark(g.t, g.sample, flag, at)
	}

	s := readStatus(g.t, g.tally, g.due, state, at)
	g.status = s
	switch {
	case g.t.ignoresStatus(s): // the status of an order, beside an indexed published_at
		return mark{Column: at.Name}
	case s.isClear(): // pending and sent
		return s.mark()
	case flag.Column != "": // a status that says too little, beside a boolean sent
		return plainMark(g.t, g.sample, flag, at)
	case !s.hasNoDone(): // numbers, or words that are not known: the user is asked
		m := s.mark()
		m.open = s
		return m
	case at != nil: // only pending and failed are allowed, beside sent_at
		return mark{Column: at.Name}
	default: // only pending and failed are allowed, so the relay deletes what it has sent
		g.Deletes = true
		return s.mark()
	}
}

// plainMark returns the mark of a table in which no status decides: a flag, else a time, else an epoch.
func plainMark(r *relation, sample sampler, flag mark, at *column) mark {
	switch {
	case flag.Column != "":
		flag.At = at.name()
		return flag
	case at != nil:
		return mark{Column: at.Name}
	}
	return mark{Column: epochMark(r, sample).name()}
}

// onlyFilters reports whether a flag is known only from a partial index, which also has a time that is named like a mark.
func (r *relation) onlyFilters(flag mark, at *column) bool {
	c := r.column(flag.Column)
	unnamedFlag := r.isIndexed(c) && !c.matches(markName)
	namedTime := r.isIndexed(at) && at.matches(markName)
	return unnamedFlag && namedTime
}

// ignoresStatus reports whether the old relay appears to select rows by their time of publication alone.
func (r *relation) ignoresStatus(s *status) bool {
	onlyTimeIsIndexed := len(s.terms) == 0 && r.isIndexed(s.at)
	showsNoProgress := s.initial == nil && s.group(s.done).clean == 0
	return onlyTimeIsIndexed && (s.isContradicted() || showsNoProgress)
}

// isIndexed reports whether a partial index selects the rows in which a column is not set.
func (r *relation) isIndexed(c *column) bool {
	return c != nil && slices.ContainsFunc(r.terms(c), term.isUnset)
}

// timeMark returns a column that is NULL until it gets the time of publication, or nil.
func timeMark(r *relation, created *column) *column {
	return r.markColumn(func(c *column) bool { return c.isUnsetTime() && c != created })
}

// epochMark returns a bigint column that is NULL until it gets the time of publication, or nil.
func epochMark(r *relation, sample sampler) *column {
	c := r.markColumn(func(c *column) bool {
		return c.Type == "int8" && c.startsUnset() && markName.MatchString(c.folded)
	})
	if c == nil {
		return nil
	}

	isEpoch := func(v string) bool { return len(v) >= epochDigits && v[0] != '-' }
	if !every(sample(c, labelRows), isEpoch) { // a small value, such as 0, may mean pending
		return nil
	}
	return c
}

// epochDigits is the length of a time in seconds since 1970.
const epochDigits = len("1000000000")

// flag returns a mark that is a boolean, or a small integer or letter that is used as one. Its column is "" if there is none.
func (r *relation) flag() mark {
	if c := r.markColumn((*column).isBool); c != nil { // such as sent
		return mark{Column: c.Name}
	}
	if c := r.named("pending ispending unpublished unsent", (*column).isBool); c != nil {
		return mark{Column: c.Name, Pending: []string{"true"}, Done: "false"}
	}
	if c := r.markColumn((*column).mayBeBit); c != nil { // a schema from MySQL
		return mark{Column: c.Name, Pending: []string{"0"}, Done: "1"}
	}
	if c := r.markColumn((*column).mayBeYesOrNo); c != nil { // a schema from Oracle
		return mark{Column: c.Name, Pending: []string{"N"}, Done: "Y"}
	}
	return mark{}
}

// mayBeBit reports whether the column is a small integer that every row has.
func (c *column) mayBeBit() bool { return c.isInteger() && c.Type != "int8" && !c.startsUnset() }

// mayBeYesOrNo reports whether the column is a text whose default or constraint has the value N.
func (c *column) mayBeYesOrNo() bool { return c.isText() && slices.Contains(c.declared(), "N") }

// declared returns the values in the column's default and constraints.
func (c *column) declared() []string { return literals(c.Default + " " + c.Checks) }

// hasThirdValue reports whether a flag is a number that has other values than 0 and 1. It is then a status.
func hasThirdValue(r *relation, sample sampler, flag mark) bool {
	c := r.column(flag.Column)
	if c == nil || !c.isInteger() {
		return false
	}
	values := distinct(sample(c, labelRows), c.declared())
	return len(without(values, "0", "1")) > 0
}

// markColumn returns a column that fits, and that is named like a mark or is in the condition of a partial index.
// It returns nil if there is none. The strongest sign comes first.
func (r *relation) markColumn(fits func(*column) bool) *column {
	named := func(c *column) bool { return fits(c) && markName.MatchString(c.folded) }
	outward := func(c *column) bool { return named(c) && outwardName.MatchString(c.folded) }
	sent := func(c *column) bool { return named(c) && sentName.MatchString(c.folded) }
	unknown := func(c *column) bool { return fits(c) && !c.matches(notMarkName, deadName, dueName) }
	indexed := func(is func(*column) bool) func(*column) bool {
		return func(c *column) bool { return is(c) && r.isIndexed(c) }
	}

	return cmp.Or(
		r.find(indexed(outward)),
		r.find(indexed(named)),
		r.find(outward),          // published_at
		r.find(sent),             // sent_at
		r.find(named),            // processed_at
		r.find(indexed(unknown)), // shipped_at
	)
}
