package detect

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// IsDelay reports whether a column's name is that of the time at which a row is to be published.
func IsDelay(column string) bool { return dueName.MatchString(fold(column)) }

// IsMark reports whether a column's name is that of a time or a flag that shows a row as published.
func IsMark(column string) bool { return markName.MatchString(fold(column)) }

// MayDelay reports whether a time could hold a row back. That of a lock or of an expiry cannot.
func MayDelay(column string) bool {
	name := fold(column)
	if dueName.MatchString(name) || retryName.MatchString(name) {
		return true
	}
	hasOtherPurpose := notMarkName.MatchString(name) || lockName.MatchString(name) || deadName.MatchString(name)
	return !hasOtherPurpose
}

// IsFarAhead returns the condition that a time is further in the future than a short lease, or the difference of two time zones, explains.
func IsFarAhead(c event.Column) string {
	if c.TypeOID == pgtype.TimestamptzOID {
		return outboxsql.Column(c.Name) + " > now() + interval '10 minutes'"
	}
	return outboxsql.Column(c.Name) + " > now() + interval '1 day'"
}

// findDue returns the column that holds a row until its time, or nil. The time of the next attempt is one only if the application sets it:
// a row that has never failed then waits for it.
func findDue(r *relation, counts tally, created *column) *column {
	if c := r.find(func(c *column) bool { return c.isTime() && c != created && dueName.MatchString(c.folded) }); c != nil {
		return c
	}
	return r.find(func(c *column) bool {
		waits := IsFarAhead(event.Column{Name: c.Name, TypeOID: c.TypeOID})
		return c.isTime() && retryName.MatchString(c.folded) && counts.count(outboxsql.And(waits, "("+r.failed()+") IS NOT TRUE")) > 0
	})
}

// findWaitingRows records why the table's rows may have to wait, which only polling can make them do.
// It runs after decidePublishing, whose mark and questions it reads.
func (g *guess) findWaitingRows() {
	asksMark := func(q config.Question) bool { return q.Key == "published" }
	markIsAsked := g.mark.Column == "" && slices.ContainsFunc(g.forPolling, asksMark)
	epoch := g.t.find(func(c *column) bool { return c.isInteger() && dueName.MatchString(c.folded) })

	switch {
	case g.due != nil && markIsAsked && mayBeMark(g.due): // such as publish_at
		for _, questions := range [][]config.Question{g.forSlot, g.forPolling} {
			if i := slices.IndexFunc(questions, asksMark); i >= 0 {
				questions[i].Text += " With each answer, rows are published at once. If " + g.due.Name +
					" is the time at which a row is to be published, also poll with due: " + g.due.Name + ", and write it first in order_by."
			}
		}
	case g.due != nil && g.due.Name != g.mark.Column: // such as available_at
		g.Due, g.Waits = g.due.Name, "rows that are due later ("+g.due.Name+")"
	case epoch != nil: // Laravel's tables count seconds
		g.confirm("due", "May rows that are due later ("+epoch.Name+") be published at once? To hold them, due needs a timestamp, not a number.",
			"", "yes, no row has to wait")
	}

	held, filtered := g.heldRows()
	g.Waits = cmp.Or(g.Waits, held)
	if filtered {
		g.filtered = held
	}
}

// heldRows describes the rows that wait until an UPDATE releases them, or returns "". filtered is set if the key only leaves them out.
func (g *guess) heldRows() (rows string, filtered bool) {
	s := g.status
	switch {
	case len(g.holds) > 0: // such as paused_at
		return "rows whose " + g.holds[0].Name + " is still set", true
	case s == nil:
		return "", false
	case s.holdsNew(): // new rows are drafts
		return "rows whose " + s.Name + " is still " + list(s.initial), g.only[s.Name] != nil
	}

	isUsed := g.mark.has(s.column) || g.only[s.Name] != nil
	if held := among(s.known, heldLabels); isUsed && held != nil { // the application may insert a row as paused
		return "rows whose " + s.Name + " is still " + list(held), g.only[s.Name] != nil
	}
	return "", false
}

// harmOfSlot says what a slot does with the rows that have to wait.
func (f *Find) harmOfSlot() string {
	var harms []string
	if f.Waits != f.filtered {
		harms = append(harms, f.Waits+" are published at once")
	}
	if f.filtered != "" {
		harms = append(harms, f.filtered+" are never published, even after an UPDATE has released them")
	}
	return strings.Join(harms, ", and ")
}

// For returns the outbox as a source kind publishes it, with the questions that this kind needs answered.
// The keys of open questions are removed. Keys and Notes are copies, so f is unchanged. Do not call For on its own result, which would repeat
// notes.
func (f Find) For(polls bool) Find {
	f.Keys, f.Notes = maps.Clone(f.Keys), slices.Clone(f.Notes)
	f.Questions = f.forSlot
	if polls {
		f.Questions = f.forPolling
	}
	for _, q := range f.Questions {
		f.forget(q.Key)
		f.Marks = f.Marks || q.Key == "published" // nothing is deleted before the answer
	}

	if f.followsFeatures && !polls {
		f.Keys["geometry"] = "wal"
	}

	switch {
	case polls:
		f.waitForDue()
	case f.Waits != "" && f.Streamed: // otherwise Draft asks
		f.note("A slot cannot hold a row: " + f.harmOfSlot() + ". Polling holds them (--source-kind poll).")
	}
	return f
}

// waitForDue sets the key due, if the table has such a column. It must come first in the order.
// An order_by that is not set stays so, because its default begins with the due column.
func (f *Find) waitForDue() {
	if f.Due == "" {
		return
	}
	f.Keys["due"] = f.Due
	switch order := f.Keys["order_by"].(type) {
	case string:
		f.Keys["order_by"] = distinct([]string{f.Due, order})
	case []string:
		f.Keys["order_by"] = distinct([]string{f.Due}, order)
	}
}
