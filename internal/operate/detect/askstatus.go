package detect

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// askStatus asks what the values of a status mean. A slot writes nothing, so it needs only the pending values.
func (g *guess) askStatus(s *status) {
	readings := g.tally.statusReadings(s)
	forSlot, forPolling := statusAnswers(g.sample, g.tally, s, readings)

	if text := s.pendingQuestion(readings); text != "" {
		g.forSlot = append(g.forSlot, config.Question{Key: "published", Text: text, Answers: forSlot})
		g.forPolling = append(g.forPolling, config.Question{Key: "published", Text: text, Answers: forPolling})
		return
	}

	// Only the value of published rows is unknown.
	g.mark.Pending = readings[0]
	g.setMark()
	g.askSlotAboutUnfinished(s)
	text := "What becomes of a row after it is published? Nothing shows which value of " + s.Name + " means that."
	g.forPolling = append(g.forPolling, config.Question{Key: "published", Text: text, Answers: forPolling})
}

// pendingQuestion returns the question which rows wait to be published, or "" if the table shows that.
func (s *status) pendingQuestion(readings [][]string) string {
	switch {
	case s.pending == nil:
		return "Which value of " + s.Name + " means that a row waits to be published? No default, index or row shows it."
	case s.isContradicted():
		return whichColumn + s.Name + " and " + s.at.Name + " contradict each other."
	case s.isUnused():
		return whichColumn + "There are rows with " + s.at.Name + ", but " + s.Name + " shows none as published."
	case len(readings) > 1:
		return nullQuestion(s.column)
	}
	return ""
}

// statusReadings returns the lists of pending values to offer.
func (counts tally) statusReadings(s *status) (readings [][]string) {
	if s.pending != nil {
		return counts.readings(s.column, s.at, s.pending)
	}
	for _, v := range s.likelyPending() {
		readings = append(readings, []string{v})
	}
	return readings
}

// statusAnswers returns the answers to offer for each source kind. Those for polling also say what becomes of a published row.
// Each of readings is one possible list of pending values, and is not empty.
func statusAnswers(sample sampler, counts tally, s *status, readings [][]string) (forSlot, forPolling []config.Answer) {
	offered := mostAnswers
	if len(readings) > 1 { // the combinations would be too many
		offered = 1
	}

	for _, pending := range readings {
		m := mark{Column: s.Name, Pending: pending, Done: s.done, At: s.at.name()}
		waits := counts.waitsIf(s.column, pending)
		forSlot = append(forSlot, config.Answer{Value: m, Meaning: waits})

		for _, done := range atMost(s.likelyDone(pending), offered) {
			m.Done = done
			meaning := fmt.Sprintf("%s, and polling writes %s (%s it)", waits, done, rowsHave(s.group(done).rows))
			forPolling = append(forPolling, config.Answer{Value: m, Meaning: meaning})
		}
		if s.done == "" && s.at == nil { // nothing shows that published rows are kept
			m.Done = ""
			forPolling = append(forPolling, config.Answer{Value: m, Meaning: waits + ", and published rows are deleted", Deletes: true})
		}
	}

	if s.at != nil {
		timeAlone := answerColumn(sample, counts, s.at)
		timeAlone.Meaning = s.Name + " does not matter, and " + timeAlone.Meaning
		forSlot = append(forSlot, timeAlone)
		forPolling = append(forPolling, timeAlone)
	}
	return forSlot, forPolling
}

// waitsIf describes the answer that some values are the pending ones.
func (counts tally) waitsIf(c *column, pending []string) string {
	return fmt.Sprintf("a row waits if %s is %s (%s that)", c.Name, list(visible(pending)), rowsHave(counts.count(isOneOf(c, pending))))
}

// likelyPending returns the values to offer for pending rows: those that the table has, and then usual ones, up to mostAnswers. NULL is offered
// in addition: first if unsent rows have it, and last if only new rows would.
func (s *status) likelyPending() []string {
	values := distinct(those(s.known, s.mayBePending), s.usualPending())
	values = atMost(values, mostAnswers)

	null := []string{event.Null}
	switch {
	case s.group(event.Null).hasUntimed(): // unsent rows have it
		return distinct(null, values)
	case s.startsAsNull():
		return distinct(values, null)
	}
	return values
}

// usualPending returns values in the style of the status that pending rows may have, although no row has them now.
func (s *status) usualPending() []string {
	switch {
	case s.allowed != nil:
		return nil
	case s.isInteger():
		return without([]string{"0", "1"}, s.known...)
	}
	return []string{s.styled("pending"), s.styled("new")}
}

// likelyDone returns the values to offer for published rows. If s.done is known, that is the only one. Otherwise they are the known values that
// may mean it, and then a new one, unless an enum or a constraint lists all values. pending must not be empty.
func (s *status) likelyDone(pending []string) []string {
	if s.done != "" {
		return []string{s.done}
	}
	values := except(without(s.known, pending...), isOtherState)
	if s.allowed != nil {
		return values
	}

	if _, err := strconv.Atoi(pending[0]); err == nil || s.isInteger() {
		return append(values, nextNumber(distinct(pending, s.known)))
	}
	return append(values, s.styled("sent"))
}

// styled returns a word in the case that the status's values have.
func (s *status) styled(word string) string {
	switch {
	case len(s.known) == 0 || s.known[0] == strings.ToUpper(s.known[0]):
		return strings.ToUpper(word)
	case s.known[0] == strings.ToLower(s.known[0]):
		return word
	}
	return strings.ToUpper(word[:1]) + word[1:]
}
