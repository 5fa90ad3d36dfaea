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
	known   []string // every value that the catalog or a sampled row has, except NULL
	rows    []group
	terms   []term // what the partial indexes require of it

	showsErrors bool // the table has a column for them

	pending []string // nil: nothing shows them
	done    string   // "": nothing shows it
}

// statusColumn returns the column that holds the state of a row, or nil.
func (g *guess) statusColumn() *column {
	if c := g.t.named(statusNames, (*column).isKey); c != nil {
		return c
	}
	return g.t.find(g.actsAsStatus)
}

// actsAsStatus reports whether a column with an unusual name, such as stage, holds the state of a row.
func (g *guess) actsAsStatus(c *column) bool {
	hasOtherPurpose := c.Unique || g.hasPart(c) || c.matches(notMarkName, attemptName)
	if !c.isKey() || hasOtherPurpose {
		return false
	}
	initial := literals(c.Default)
	if among(initial, pendingLabels) != nil { // DEFAULT 'pending'
		return true
	}

	// The other signs are weak, and count only if the table has no other mark.
	if c.matches(markName) || timeMark(g.t, g.created) != nil || g.t.flag().Column != "" {
		return false
	}
	if initial != nil && selectsValue(g.t.terms(c), initial[0]) { // an index of new rows
		return true
	}
	return c.isText() && among(g.sample.values(c), pendingLabels+" "+doneLabels) != nil
}

// values returns the values of a column that the catalog or a row has.
func (sample sampler) values(c *column) []string {
	return distinct(literals(c.Default), c.Labels, literals(c.Checks), sample(c, documentRows))
}

// readStatus finds out what the values of a status mean, from its default, its allowed values, partial indexes and rows.
func readStatus(table *relation, counts tally, due, c, at *column) *status {
	s := &status{
		column:      c,
		at:          at,
		initial:     literals(c.Default),
		allowed:     c.Labels,
		rows:        counts(outboxsql.Column(c.Name), "true", at),
		terms:       table.terms(c),
		showsErrors: table.has(func(c *column) bool { return c.matches(errorName) }),
	}
	if s.allowed == nil && strings.Contains(c.Checks, " = ") { // a list of values, and no range
		s.allowed = literals(c.Checks)
	}

	known := slices.Concat(s.initial, s.allowed)
	for _, r := range s.rows {
		known = append(known, r.value)
	}
	for _, t := range s.terms {
		known = append(known, t.values...)
	}
	s.known = without(distinct(known), event.Null)

	s.pending = s.findPending(due != nil)
	s.done = s.findDone()
	return s
}

// group returns the sampled rows that have a value.
func (s *status) group(value string) group {
	if i := slices.IndexFunc(s.rows, func(r group) bool { return r.value == value }); i >= 0 {
		return s.rows[i]
	}
	return group{}
}

func (s *status) mark() mark {
	others := without(without(s.known, s.pending...), s.done)
	return mark{Column: s.Name, Pending: s.pending, Done: s.done, At: s.at.name(), others: others}
}

// isClear reports whether the values for pending and published rows are known, and the rows agree with them.
func (s *status) isClear() bool {
	understood := s.pending != nil && s.done != ""
	return understood && !s.isUnused() && !s.isContradicted()
}

// hasNoDone reports whether the allowed values all mean something other than published.
func (s *status) hasNoDone() bool {
	return s.allowed != nil && s.pending != nil && every(without(s.allowed, s.pending...), isOtherState)
}

// isUnused reports whether the old relay appears to set the time of publication, and to leave the status as it is.
func (s *status) isUnused() bool {
	mayBeDone := func(r group) bool { return !slices.Contains(s.pending, r.value) && !isOtherState(r.value) }
	return slices.ContainsFunc(s.rows, group.hasSent) && !slices.ContainsFunc(s.rows, mayBeDone)
}

// isContradicted reports whether the time of publication has nothing to do with the status, which may then be that of an
// order or the like.
func (s *status) isContradicted() bool {
	sentButNotDone := func(r group) bool { return r.value != s.done && r.hasSent() }
	return s.group(s.done).hasUntimed() && slices.ContainsFunc(s.rows, sentButNotDone)
}

// isBareNumber reports whether the status is a number whose first state neither a default nor an index shows.
func (s *status) isBareNumber() bool { return s.isInteger() && s.initial == nil && len(s.terms) == 0 }

// holdsNew reports whether a new row begins in a state in which it must not be published yet.
func (s *status) holdsNew() bool {
	if s.initial == nil {
		return false
	}
	if among(s.initial, heldLabels) != nil { // DEFAULT 'draft'
		return true
	}

	// DEFAULT 'NEW', but the old relay's index selects only READY.
	selectsPending := func(t term) bool { return !t.excludes && among(t.values, pendingLabels) != nil }
	return slices.ContainsFunc(s.terms, selectsPending) && !selectsValue(s.terms, s.initial[0])
}

// isOtherState reports whether a value's name shows a failure, or work in progress.
func isOtherState(value string) bool {
	name := fold(value)
	failed := troubleName.MatchString(name) || isGivenUp(value)
	unfinished := busyName.MatchString(name) || isAmong(value, heldLabels)
	return failed || unfinished
}

func isGivenUp(value string) bool { return deadName.MatchString(fold(value)) }
