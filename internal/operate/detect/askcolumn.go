package detect

import (
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// whichColumn begins the questions about the mark's column.
const whichColumn = "Which column shows that a row is published? "

// askColumn asks which of some columns is the mark, if any.
func askColumn(f *Find, sample sampler, counts tally, columns []*column) {
	q := config.Question{Key: "published", Text: whichColumn + "tidegate does not understand the columns that could."}
	for _, c := range atMost(columns, mostAnswers) {
		q.Answers = append(q.Answers, answerColumn(sample, counts, c))
	}
	q.Answers = append(q.Answers, config.Answer{
		Value:   mark{},
		Meaning: "no column does: every row is pending, and published rows are deleted",
		Deletes: true,
	})
	f.ask(q)
}

// askWhichMark is for a table with two times or flags, such as sent_at and processed_at. It asks which is the mark if pending rows have the one
// that g.mark does not name. The keys of g.mark are set already; Find.For removes them while the question is open.
func (g *guess) askWhichMark() {
	chosen := g.t.column(g.mark.Column)
	if g.Framework != "" || g.t.isIndexed(chosen) || chosen.matches(outwardName) { // each of these decides
		return
	}
	other := g.t.find(func(c *column) bool { return c != chosen && g.isOtherMark(c) })
	if other == nil {
		return
	}

	own := answerColumn(g.sample, g.tally, chosen)
	own.Value = g.mark
	g.ask(config.Question{
		Key:     "published",
		Text:    whichColumn + "There are rows with " + other.Name + ", but without " + chosen.Name + ".",
		Answers: []config.Answer{own, answerColumn(g.sample, g.tally, other)},
	})
}

// isOtherMark reports whether a column is named like a mark, and is set in pending rows that show no failure.
func (g *guess) isOtherMark(c *column) bool {
	if c == g.created || !c.isSwitch() || !c.matches(markName) {
		return false
	}
	return countPending(g.t, g.tally, g.mark, isSet(c), "("+g.t.failed()+") IS NOT TRUE") > 0
}

// answerColumn returns the answer that a column is the mark.
// Values in it are guesses. It has one for done only if the column has exactly one value besides the pending one.
func answerColumn(sample sampler, counts tally, c *column) config.Answer {
	if sample.marksByBeingSet(c) {
		meaning := fmt.Sprintf("%s is set when a row is published (%s it set)", c.Name, rowsHave(counts.count(isSet(c))))
		return config.Answer{Value: mark{Column: c.Name}, Meaning: meaning}
	}

	values := sample.values(c)
	pending := counts.firstValue(c, values)
	m := mark{Column: c.Name, Pending: []string{pending}}
	if c.startsAsNull() {
		m.Pending = distinct(m.Pending, []string{event.Null})
	}

	waits := "a row waits if " + c.Name + " is " + list(m.Pending)
	if rest := without(values, pending); len(rest) == 1 && len(rest[0]) < epochDigits { // one other value, and it is no time
		m.Done = rest[0]
		return config.Answer{Value: m, Meaning: waits + ", and is published if it is " + m.Done}
	}
	return config.Answer{Value: m, Meaning: waits + "; for polling, add the value of published rows as done in the file"}
}

// marksByBeingSet reports whether a column needs no list of values to be a mark: it is a boolean, or a time that begins as NULL.
func (sample sampler) marksByBeingSet(c *column) bool {
	if c.isBool() {
		return true
	}
	holdsTime := c.isTime() || c.Type == "date" || c.Type == "int8"
	return holdsTime && c.startsUnset() && !slices.Contains(sample(c, labelRows), "0")
}

// firstValue returns the value that a new row probably has in a column with these values.
// values is the result of sampler.values. The guess is only offered in an answer, so the last resort may be a value that no row has.
func (counts tally) firstValue(c *column, values []string) string {
	switch initial := literals(c.Default); {
	case initial != nil:
		return initial[0]
	case c.isInteger():
		return "0"
	case c.startsAsNull() && counts.count(isOneOf(c, []string{event.Null})) > 0:
		return event.Null
	case values != nil: // of sampled values the rarest is last, and most rows are published
		return values[len(values)-1]
	}
	return "PENDING"
}
