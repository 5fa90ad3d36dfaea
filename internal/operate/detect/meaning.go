package detect

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
)

// findPending returns the values of rows that wait to be published, or nil if nothing shows them. The strongest sign comes
// first. delays is set if the table has a column that holds a row until its time.
func (s *status) findPending(delays bool) []string {
	if pending := s.pendingWithNull(); pending != nil {
		return pending
	}
	if named := s.pendingByName(delays); len(named) > 0 {
		return s.withRetried(named)
	}

	// What remains are numbers and unknown words, without a default.
	first := s.firstNumber()
	mayListPending := func(values []string) bool { return slices.ContainsFunc(values, s.mayBePending) }
	if indexes := those(s.indexed(), mayListPending); len(indexes) == 1 {
		if first == "0" && !slices.Contains(indexes[0], first) { // it may as well be an index of failed rows
			return nil
		}
		return indexes[0]
	}
	if first != "" && s.mayBePending(first) {
		return []string{first}
	}
	return s.pendingByRows()
}

// pendingWithNull is for a status whose partial indexes all select NULL. For any other, it returns nil.
// The result has the default and the values of those indexes, without those of abandoned rows. It is nil without any such index.
func (s *status) pendingWithNull() (pending []string) {
	for _, t := range s.terms {
		if !t.selects(event.Null) {
			return nil
		}
		pending = distinct(pending, s.initial, t.values)
	}
	return except(pending, isGivenUp)
}

// pendingByName is for a status with a default, or with a value such as pending or new.
// It returns the pending values, or none. delays is as for findPending.
func (s *status) pendingByName(delays bool) []string {
	pending := distinct(s.initial, among(s.known, pendingLabels))
	pending = without(pending, among(s.initial, doneLabels)...) // DEFAULT 'sent'
	if s.holdsNew() {
		pending = without(pending, s.initial...)
	}

	switch {
	case len(pending) == 0: // beside pending, queued would mean that the relay has taken the row
		return among(s.known, queuedLabels)
	case delays: // polling holds these rows until they are due
		return distinct(pending, among(s.known, "scheduled delayed"))
	}
	return pending
}

// withRetried adds the values whose rows the old relay tries again: those that its index has beside a pending one, and those
// that are named so.
func (s *status) withRetried(pending []string) []string {
	for _, values := range s.indexed() {
		if overlap(values, pending) {
			pending = distinct(pending, values)
		}
	}
	return distinct(pending, among(s.known, retryLabels))
}

// indexed returns the values of each partial index that may be the old relay's, without NULL and those of abandoned rows.
func (s *status) indexed() (indexes [][]string) {
	for _, t := range s.terms {
		values := except(without(t.values, event.Null), isGivenUp)
		if !t.excludes && among(values, doneLabels) == nil {
			indexes = append(indexes, values)
		}
	}
	return indexes
}

// firstNumber returns the number with which an enumeration of states begins, or "" if the table does not show it.
func (s *status) firstNumber() string {
	switch {
	case !s.isInteger():
		return ""
	case slices.Contains(s.known, "0"):
		return "0"
	case slices.Contains(s.allowed, "1"): // without a constraint, there may be a 0 that no row has now
		return "1"
	}
	return ""
}

// pendingByRows is for a table in which some rows have a time of publication, and one value is left whose rows have neither
// such a time nor an error. For any other, it returns nil.
func (s *status) pendingByRows() []string {
	untried := those(s.rows, func(r group) bool { return r.timed == 0 && r.failed < r.rows && s.mayBePending(r.value) })
	if len(untried) != 1 || !slices.ContainsFunc(s.rows, group.hasSent) {
		return nil
	}
	return []string{untried[0].value}
}

// mayBePending reports whether neither a value's name nor its rows show that it means something else.
func (s *status) mayBePending(value string) bool {
	if value == event.Null || isOtherState(value) || isAmong(value, doneLabels) {
		return false
	}
	r := s.group(value)
	allSent := r.rows > 0 && r.clean == r.rows
	return !allSent
}

// findDone returns the value of published rows, or "" if nothing shows it. s.pending must be set before.
func (s *status) findDone() string {
	rest := without(s.known, s.pending...)
	named := among(rest, doneLabels)
	if named == nil {
		return s.doneByRows(rest)
	}

	// Of several, such as sent and delivered, the first that is in use.
	for _, v := range named {
		if s.group(v).rows > 0 {
			return v
		}
	}
	return named[0]
}

// doneByRows is for numbers and unknown words beside a time of publication. It returns the only one of the values whose rows
// all have that time, or "".
func (s *status) doneByRows(values []string) string {
	if s.at == nil {
		return ""
	}
	timed := those(values, func(v string) bool {
		r := s.group(v)
		return !isOtherState(v) && r.hasSent() && !r.hasUntimed()
	})
	if len(timed) != 1 {
		return ""
	}

	// A time that the old relay may set at every attempt says too little, unless failures can be told from it.
	neverTimed := func(v string) bool { return s.group(v).rows > 0 && s.group(v).timed == 0 }
	if s.at.matches(sentName) || s.showsErrors || slices.ContainsFunc(values, neverTimed) {
		return timed[0]
	}
	return ""
}
