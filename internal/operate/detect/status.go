package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// status is what a table shows about a column that holds the state of a row.
type status struct {
	*column
	at      *column  // the time of publication, or nil
	initial []string // the default
	allowed []string // by an enum or a constraint; nil: any value
	known   []string // every value that the catalog or a row has
	rows    []group
	terms   []term

	showsErrors bool // the table has a column for them

	pending []string // nil: nothing shows them
	done    string   // "": nothing shows it
}

// statusColumn returns the column that holds the state of a row, or nil. One with an unusual name shows itself by its default or, if the
// table has no other mark, by its values.
func (g *guess) statusColumn() *column {
	if c := g.t.named(statusNames, (*column).isKey); c != nil {
		return c
	}
	return g.t.find(func(c *column) bool {
		initial := literals(c.Default)
		switch {
		case !c.isKey() || c.Unique || g.hasPart(c) || notMarkName.MatchString(c.folded) || attemptName.MatchString(c.folded):
			return false
		case among(initial, pendingLabels) != nil:
			return true
		case markName.MatchString(c.folded) || g.timeMark() != nil || g.flag().Column != "":
			return false
		}
		indexed := slices.ContainsFunc(g.t.terms(c), func(t term) bool { return !t.excludes && initial != nil && slices.Contains(t.values, initial[0]) })
		return indexed || c.isText() && among(g.values(c), pendingLabels+" "+doneLabels) != nil
	})
}

// values returns the values of a column that the catalog or a row has.
func (g *guess) values(c *column) []string {
	return distinct(literals(c.Default), c.Labels, literals(c.Checks), g.sample(c, documentRows))
}

// readStatus finds out what the values of a status mean, from its default, its allowed values, partial indexes and rows.
func (g *guess) readStatus(c, at *column) *status {
	s := &status{column: c, at: at, initial: literals(c.Default), allowed: c.Labels, terms: g.t.terms(c), rows: g.tally(outboxsql.Column(c.Name), "true", at)}
	s.showsErrors = g.t.find(func(c *column) bool { return errorName.MatchString(c.folded) }) != nil
	if s.allowed == nil && strings.Contains(c.Checks, " = ") {
		s.allowed = literals(c.Checks)
	}
	for _, r := range s.rows {
		s.known = append(s.known, r.value)
	}
	for _, t := range s.terms {
		s.known = append(s.known, t.values...)
	}
	s.known = without(distinct(s.initial, s.allowed, s.known), event.Null)
	s.pending = s.findPending(g.due != nil)
	s.done = s.findDone()
	return s
}

func (s *status) group(value string) group {
	if i := slices.IndexFunc(s.rows, func(r group) bool { return r.value == value }); i >= 0 {
		return s.rows[i]
	}
	return group{}
}

func (s *status) findPending(delays bool) []string {
	if indexed := s.indexedWithNull(); indexed != nil {
		return indexed
	}
	pending := without(distinct(s.initial, among(s.known, pendingLabels)), among(s.initial, doneLabels)...)
	if s.holdsNew() {
		pending = without(pending, s.initial...)
	}
	if len(pending) == 0 {
		pending = among(s.known, queuedLabels)
	} else if delays {
		pending = distinct(pending, among(s.known, "scheduled delayed"))
	}
	var other [][]string
	for _, t := range s.terms {
		switch values := slices.DeleteFunc(without(t.values, event.Null), isGivenUp); {
		case t.excludes || among(values, doneLabels) != nil:
		case len(without(values, pending...)) < len(values): // the index of the old relay
			pending = distinct(pending, values)
		case slices.ContainsFunc(values, s.mayBePending):
			other = append(other, values)
		}
	}
	switch lowest := s.lowest(); {
	case len(pending) > 0:
		return distinct(pending, among(s.known, retryLabels))
	case len(other) == 1 && lowest == "0" && !slices.Contains(other[0], lowest): // it may as well be an index of failed rows
		return nil
	case len(other) == 1:
		return other[0]
	case lowest != "" && s.mayBePending(lowest):
		return []string{lowest}
	}
	// Beside rows with a time of publication, one value is left whose rows have neither such a time nor an error.
	untried := slices.DeleteFunc(slices.Clone(s.rows), func(r group) bool { return r.timed > 0 || r.failed == r.rows || !s.mayBePending(r.value) })
	if len(untried) == 1 && slices.ContainsFunc(s.rows, func(r group) bool { return r.clean > 0 }) {
		return []string{untried[0].value}
	}
	return nil
}

// lowest returns the number with which an enumeration of states begins, or "" if the table does not show it.
func (s *status) lowest() string {
	switch {
	case !s.isInteger():
	case slices.Contains(s.known, "0"):
		return "0"
	case slices.Contains(s.allowed, "1"):
		return "1"
	}
	return ""
}

// mayBePending reports whether neither a value's name nor its rows show that it means something else.
func (s *status) mayBePending(value string) bool {
	r := s.group(value)
	return value != event.Null && !isOtherState(value) && among([]string{value}, doneLabels) == nil && (r.rows == 0 || r.clean < r.rows)
}

func (s *status) findDone() string {
	rest := without(s.known, s.pending...)
	done := among(rest, doneLabels)
	if i := slices.IndexFunc(done, func(v string) bool { return s.group(v).rows > 0 }); done != nil {
		return done[max(i, 0)]
	}
	if s.at == nil {
		return ""
	}
	// A time that the old relay may set at every attempt says too little, unless failures can be told from it.
	telling := sentName.MatchString(s.at.folded) || s.showsErrors
	done = slices.DeleteFunc(rest, func(v string) bool {
		r := s.group(v)
		telling = telling || r.rows > 0 && r.timed == 0
		return isOtherState(v) || r.clean == 0 || r.timed < r.rows
	})
	if len(done) == 1 && telling {
		return done[0]
	}
	return ""
}

// hasNoDone reports whether the allowed values all mean something other than published.
func (s *status) hasNoDone() bool {
	return s.allowed != nil && s.pending != nil && every(without(s.allowed, s.pending...), isOtherState)
}

// isUnused reports whether the old relay appears to set the time of publication, and to leave the status as it is.
func (s *status) isUnused() bool {
	return slices.ContainsFunc(s.rows, func(r group) bool { return r.clean > 0 }) &&
		!slices.ContainsFunc(s.rows, func(r group) bool { return !slices.Contains(s.pending, r.value) && !isOtherState(r.value) })
}

// isContradicted reports whether the time of publication has nothing to do with the status, which may then be that of an order or the like.
func (s *status) isContradicted() bool {
	done := s.group(s.done)
	return done.timed < done.rows && slices.ContainsFunc(s.rows, func(r group) bool { return r.value != s.done && r.clean > 0 })
}

// holdsNew reports whether a new row begins in a state in which it must not be published yet. Its name shows that, or the old relay's index
// selects only a later state.
func (s *status) holdsNew() bool {
	selects := func(is func([]string) bool) bool {
		return slices.ContainsFunc(s.terms, func(t term) bool { return !t.excludes && is(t.values) })
	}
	return among(s.initial, heldLabels) != nil || s.initial != nil && selects(func(values []string) bool { return among(values, pendingLabels) != nil }) &&
		!selects(func(values []string) bool { return slices.Contains(values, s.initial[0]) })
}

func (s *status) mark() mark {
	return mark{Column: s.Name, Pending: s.pending, Done: s.done, At: s.at.name(), others: without(s.known, append(slices.Clone(s.pending), s.done)...)}
}

// isOtherState reports whether a value's name shows a failure, or work in progress.
func isOtherState(value string) bool {
	name := fold(value)
	return troubleName.MatchString(name) || isGivenUp(value) || busyName.MatchString(name) || among([]string{value}, heldLabels) != nil
}

func isGivenUp(value string) bool { return deadName.MatchString(fold(value)) }

// distinct returns the values of the lists, each once.
func distinct(lists ...[]string) (values []string) {
	for _, v := range slices.Concat(lists...) {
		if !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

// without returns a copy of values that lacks some.
func without(values []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(v string) bool { return slices.Contains(some, v) })
}
