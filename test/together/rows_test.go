package together_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const aggregates = 3

// row is a committed row, with the circumstances that decide whether the stream must have it.
type row struct {
	id, aggregate string // its message id, and its aggregate_id

	leftOut    bool // it was skipped or marked before the first start
	deleted    bool // the application or polling has deleted it
	beforeSlot bool // no usable slot existed at its commit
	unfinished bool // a first start or a replay was unfinished at its commit
	purged     bool // its message was purged
}

// writeOldRows commits the rows from before the first start.
func (h *history) writeOldRows() {
	if h.outbox == marked {
		h.insert(aggregates, row{leftOut: true})
		testkit.Exec(h, h.URL, "UPDATE outbox SET published_at = now()")
	}
	h.insert(aggregates, row{leftOut: h.snapshot == "skip", beforeSlot: !h.mode.Polls()})
}

// write commits a row of each aggregate as the application, and returns the last.
func (h *history) write() *row { return h.writeRows(aggregates) }

func (h *history) writeRows(count int) *row {
	const usable = "SELECT count(*) > 0 FROM pg_replication_slots WHERE wal_status <> 'lost' AND confirmed_flush_lsn IS NOT NULL"
	return h.insert(count, row{
		deleted:    h.outbox == cleaned || h.outbox == deleting,
		unfinished: h.progress() == unfinished,
		beforeSlot: !h.mode.Polls() && !testkit.Value[bool](h, h.URL, usable),
	})
}

// insert commits rows, and returns the last. Beside maintain, the rows are old enough to be deleted.
func (h *history) insert(count int, like row) *row {
	age := "0"
	if h.has(maintainer) && len(h.actors) > 0 {
		age = "2 days"
	}
	ids := testkit.Column[string](h, h.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at)
		SELECT 'order', n % $3, 'Placed', now() - $1::text::interval FROM generate_series(0, $2 - 1) AS n RETURNING id::text`, age, count, aggregates)
	if like.deleted {
		testkit.Exec(h, h.URL, "DELETE FROM outbox WHERE id::text = ANY ($1)", ids)
	}
	for n, id := range ids {
		r := like
		r.id, r.aggregate = string(event.AppendMsgID(nil, env.Source, h.Table.Name, []byte(id), "")), fmt.Sprint(n%aggregates)
		h.rows = append(h.rows, &r)
	}
	h.tell("rows up to %d are written: deleted %v, before the slot %v", len(h.rows), like.deleted, like.beforeSlot)
	return h.rows[len(h.rows)-1]
}

func (h *history) purge() {
	stream, err := h.JS.Stream(h.Context(), env.Stream)
	h.must(err)
	h.must(stream.Purge(h.Context()))
	for _, r := range h.rows {
		r.purged, r.deleted = true, r.deleted || !h.keepsRows()
	}
}

// mayLack reports whether the stream could lack a row even if the actors had run one after the other.
func (h *history) mayLack(r *row) bool {
	switch {
	case r.leftOut:
		return true
	case r.purged:
		return r.deleted || h.mayHaveActed(accepter)
	case r.beforeSlot: // only the table can have it
		return r.deleted || h.snapshot == "skip" && h.state == firstStart
	}
	// An interrupted copy or replay begins again with a new slot. That of a deleting outbox keeps the old one.
	keepsSlot := h.outbox == deleting
	return r.deleted && r.unfinished && !keepsSlot && h.wasInterrupted()
}

// mayHave reports whether one process could have published a row. recover publishes one that was left out if it finds nothing of the source.
// After a purge, nothing proves that a skipped row never had a message, so the commands that restore the stream publish it.
func (h *history) mayHave(r *row) bool {
	if wasSkipped := r.leftOut && r.beforeSlot; wasSkipped && h.state == purgedStream {
		return h.anyActor(func(a *actor) bool { return a.role == recoverer || a.role == repairer || a.role == replayer })
	}
	return !r.leftOut || h.state == firstStart && h.anyActor(func(a *actor) bool { return a.role == recoverer && a.found == unstarted })
}

func (h *history) messages() []audit.Message {
	if _, exists := h.Stored(); !exists {
		return nil
	}
	messages, err := audit.Messages(h.Context(), h.JS, env.Stream)
	h.must(err)
	return messages
}

// lacking returns the numbers of those rows that the stream must have, and has not.
func (h *history) lacking(of func(*row) bool) (numbers []int) {
	messages := h.messages()
	for i, r := range h.rows {
		if of(r) && !h.mayLack(r) && !r.isIn(messages) {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func (r *row) isIn(messages []audit.Message) bool {
	return slices.ContainsFunc(messages, func(m audit.Message) bool { return m.ID == r.id })
}

// awaitRows waits until the stream has every row that it must have, or gets no further one.
func (h *history) awaitRows() {
	testkit.Drained(timeout/3, func() int { return len(h.lacking(func(*row) bool { return true })) })
}

// checkRows audits the stream. The message of a row that was left out counts as extra.
func (h *history) checkRows() {
	var ledger audit.Ledger
	messages := h.messages()
	for _, r := range h.rows {
		if !h.mayLack(r) || h.mayHave(r) && r.isIn(messages) {
			h.must(ledger.Commit(r.id, string(event.AggregateKey(nil, h.Table.Name, []byte("order"), []byte(r.aggregate)))))
		}
	}
	for _, m := range messages {
		ledger.Store(m)
	}
	if report := ledger.Report(); !report.Clean() {
		text := report.String()
		for i, r := range h.rows {
			text = strings.ReplaceAll(text, r.id, fmt.Sprint("row ", i+1))
		}
		h.fault("%s", text)
	}
}
