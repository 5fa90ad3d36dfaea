package detect

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// mostAnswers is the number of values that a question offers for one purpose.
const mostAnswers = 3

// ask adds a question that both source kinds need answered.
func (g *guess) ask(q config.Question) {
	g.forSlot, g.forPolling = append(g.forSlot, q), append(g.forPolling, q)
}

// Answer sets the key of the first open question.
func (f *Find) Answer(a config.Answer) {
	key := f.Questions[0].Key
	f.Questions = f.Questions[1:]
	m, isMark := a.Value.(mark)
	if !isMark {
		if f.Keys[key] = a.Value; config.InlineYAML(a.Value) == "{}" {
			delete(f.Keys, key)
		}
		return
	}
	f.forget(key)
	f.putMark(m)
	f.Deletes = a.Deletes
}

// forget removes a key, and those below it.
func (f *Find) forget(key string) {
	for name := range f.Keys {
		if strings.HasPrefix(name+".", key+".") {
			delete(f.Keys, name)
		}
	}
}

// askStatus asks what the values of a status mean. A slot writes nothing, so it needs only the pending values.
func (g *guess) askStatus(s *status) {
	var pendings [][]string
	if s.pending != nil {
		pendings = g.readings(s.column, s.at, s.pending)
	} else {
		for _, v := range s.likelyPending() {
			pendings = append(pendings, []string{v})
		}
	}
	reads, writes := config.Question{Key: "published"}, config.Question{Key: "published"}
	for _, pending := range pendings {
		m := mark{Column: s.Name, Pending: pending, Done: s.done, At: s.at.name()}
		means := g.waitsIf(s.column, pending)
		reads.Answers = append(reads.Answers, config.Answer{Value: m, Meaning: means})
		for _, m.Done = range s.likelyDone(pending, len(pendings) > 1) {
			writes.Answers = append(writes.Answers, config.Answer{
				Value: m, Meaning: fmt.Sprintf("%s, and polling writes %s (%s it)", means, m.Done, rowsHave(s.group(m.Done).rows)),
			})
		}
		if s.done == "" && s.at == nil {
			writes.Answers = append(writes.Answers, config.Answer{
				Value: mark{Column: s.Name, Pending: pending}, Meaning: means + ", and published rows are deleted", Deletes: true,
			})
		}
	}
	if s.at != nil {
		alone := g.answerColumn(s.at)
		alone.Meaning = s.Name + " does not matter, and " + alone.Meaning
		reads.Answers, writes.Answers = append(reads.Answers, alone), append(writes.Answers, alone)
	}
	switch {
	case s.pending == nil:
		reads.Text = "Which value of " + s.Name + " means that a row waits to be published? No default, index or row shows it."
	case s.isContradicted():
		reads.Text = "Which column shows that a row is published? " + s.Name + " and " + s.at.Name + " contradict each other."
	case s.isUnused():
		reads.Text = "Which column shows that a row is published? There are rows with " + s.at.Name + ", but " + s.Name + " shows none as published."
	case len(pendings) > 1:
		reads.Text = nullQuestion(s.column)
	default:
		g.mark.Pending = pendings[0]
		writes.Text = "What becomes of a row after it is published? Nothing shows which value of " + s.Name + " means that."
		g.setMark(g.mark)
		g.forPolling = append(g.forPolling, writes)
		return
	}
	writes.Text = reads.Text
	g.forSlot, g.forPolling = append(g.forSlot, reads), append(g.forPolling, writes)
}

// waitsIf describes the answer that some values are the pending ones.
func (g *guess) waitsIf(c *column, pending []string) string {
	return fmt.Sprintf("a row waits if %s is %s (%s that)", c.Name, list(pending), rowsHave(g.count(isOneOf(c, pending))))
}

// likelyPending returns the values to offer for pending rows: those that the table has, and else usual ones in its style.
func (s *status) likelyPending() []string {
	values := slices.DeleteFunc(slices.Clone(s.known), func(v string) bool { return !s.mayBePending(v) })
	switch {
	case s.allowed != nil:
	case s.isInteger():
		values = distinct(values, without([]string{"0", "1"}, s.known...))
	default:
		values = distinct(values, []string{s.styled("pending"), s.styled("new")})
	}
	values = values[:min(len(values), mostAnswers)]
	if null := s.group(event.Null); null.timed < null.rows {
		return distinct([]string{event.Null}, values)
	} else if s.startsAsNull() {
		return distinct(values, []string{event.Null})
	}
	return values
}

// likelyDone returns the values to offer for published rows.
func (s *status) likelyDone(pending []string, onlyOne bool) []string {
	if s.done != "" {
		return []string{s.done}
	}
	values := slices.DeleteFunc(without(s.known, pending...), isOtherState)
	if _, err := strconv.Atoi(pending[0]); s.allowed == nil && (err == nil || s.isInteger()) {
		values = append(values, nextNumber(distinct(pending, s.known)))
	} else if s.allowed == nil {
		values = append(values, s.styled("sent"))
	}
	if onlyOne {
		return values[:min(len(values), 1)]
	}
	return values[:min(len(values), mostAnswers)]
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

// askColumn asks which of some columns is the mark, if any.
func (g *guess) askColumn(columns []*column) {
	q := config.Question{Key: "published", Text: "Which column shows that a row is published? tidegate does not understand the columns that could."}
	for _, c := range columns[:min(len(columns), mostAnswers)] {
		q.Answers = append(q.Answers, g.answerColumn(c))
	}
	q.Answers = append(q.Answers, config.Answer{Value: mark{}, Meaning: "no column does: every row is pending, and published rows are deleted", Deletes: true})
	g.ask(q)
}

// answerColumn returns the answer that a column is the mark.
func (g *guess) answerColumn(c *column) config.Answer {
	initial := literals(c.Default)
	if c.Type == "bool" || (c.isTime() || c.Type == "date" || c.Type == "int8") && !c.NotNull && c.Default == "" && !slices.Contains(g.sample(c, labelRows), "0") {
		return config.Answer{Value: mark{Column: c.Name}, Meaning: fmt.Sprintf("%s is set when a row is published (%s it set)", c.Name, rowsHave(g.count(isSet(c))))}
	}
	values := g.values(c)
	m := mark{Column: c.Name, Pending: []string{"PENDING"}}
	switch {
	case initial != nil:
		m.Pending = initial[:1]
	case c.isInteger():
		m.Pending = []string{"0"}
	case c.startsAsNull() && g.count(isOneOf(c, []string{event.Null})) > 0:
		m.Pending = []string{event.Null}
	case values != nil: // the most frequent one is first, and most rows are published
		m.Pending = values[len(values)-1:]
	}
	if c.startsAsNull() {
		m.Pending = distinct(m.Pending, []string{event.Null})
	}
	means := "a row waits if " + c.Name + " is " + list(m.Pending)
	if rest := without(values, m.Pending[0]); len(rest) == 1 && len(rest[0]) < len("1000000000") {
		m.Done = rest[0]
		return config.Answer{Value: m, Meaning: means + ", and is published if it is " + m.Done}
	}
	return config.Answer{Value: m, Meaning: means + "; for polling, add the value of published rows as done in the file"}
}

// askRival asks which of two times or flags is the mark, if rows have the other one without it, and no index decides.
func (g *guess) askRival() {
	m := g.t.column(g.mark.Column)
	if g.mark.Pending != nil || g.Framework != "" || g.isIndexed(m) || outwardName.MatchString(m.folded) {
		return
	}
	rival := g.t.find(func(c *column) bool {
		return c != m && c != g.created && (c.Type == "bool" || c.isUnsetTime()) && markName.MatchString(c.folded) &&
			g.count(outboxsql.And(g.pending(), isSet(c), "("+g.t.failed()+") IS NOT TRUE")) > 0
	})
	if rival != nil {
		own := g.answerColumn(m)
		own.Value = g.mark
		g.ask(config.Question{
			Key: "published", Answers: []config.Answer{own, g.answerColumn(rival)},
			Text: "Which column shows that a row is published? There are rows with " + rival.Name + ", but without " + m.Name + ".",
		})
	}
}

// isSet returns the condition that a time or a flag is set.
func isSet(c *column) string {
	if c.Type == "bool" {
		return outboxsql.Column(c.Name) + " IS TRUE"
	}
	return outboxsql.Column(c.Name) + " IS NOT NULL"
}
