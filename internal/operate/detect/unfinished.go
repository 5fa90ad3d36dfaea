package detect

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// unfinishedValues returns the values, such as processing or failed, that the mark would leave out although their rows may still have to be sent.
func unfinishedValues(m mark, s *status) []string {
	if s == nil || s.Name != m.Column {
		return nil
	}
	return those(m.others, s.mayBeUnfinished)
}

// mayBeUnfinished reports whether sampled rows have a value, and nothing shows that they were sent, given up, or are held by the application.
func (s *status) mayBeUnfinished(value string) bool {
	isHeld := isAmong(value, heldLabels) || s.holdsNew() && slices.Contains(s.initial, value)
	if isHeld || isGivenUp(value) || isAmong(value, doneLabels) {
		return false
	}
	if isAmong(value, pendingLabels) { // the old relay's index has shown that only NULL is pending
		return false
	}
	r := s.group(value)
	if isOtherState(value) { // a failed attempt may set the time too
		return r.rows > 0
	}
	return r.rows > r.clean
}

// withUnfinished returns the lists of pending values to offer: one with all unfinished values, and if there are several, one with each.
func withUnfinished(pending, unfinished []string) [][]string {
	readings := [][]string{distinct(pending, unfinished)}
	if len(unfinished) > 1 {
		for _, v := range atMost(unfinished, mostAnswers) {
			readings = append(readings, distinct(pending, []string{v}))
		}
	}
	return readings
}

// askSlotAboutUnfinished is for a status whose value for published rows is unknown. If rows have only one unknown value, it is taken for that.
// Polling needs no such question, because the answers about that value also name the pending ones.
func (g *guess) askSlotAboutUnfinished(s *status) {
	left := unfinishedValues(g.mark, g.status)
	if unknown := except(left, isOtherState); len(unknown) == 1 {
		left = without(left, unknown...)
	}
	if len(left) == 0 {
		return
	}

	// One of the values may mean published, so the answer that adds none comes first.
	answers, _ := statusAnswers(g.sample, g.tally, s, slices.Concat([][]string{g.mark.Pending}, withUnfinished(g.mark.Pending, left)))
	text := whichValues(s.column) + " There are rows with " + list(visible(left)) + ", which the old relay may not have finished."
	g.forSlot = append(g.forSlot, config.Question{Key: "published", Text: text, Answers: answers})
}
