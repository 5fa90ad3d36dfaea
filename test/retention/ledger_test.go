// Package retention_test mixes takeovers, requeued rows, added outboxes, attached partitions and incidents with runs of tidegate maintain.
// It uses only the program, and keeps its own ledger of what may be deleted.
//
// `make retention` fails if a row is deleted that was neither stored, nor done before, nor left out by choice. `make retention-today`
// leaves out its runs on PostgreSQL 14 and after an upgrade.
//
// # Routine changes
//
// `make routine` makes everyday changes beside a writer: edits of the configuration, the work of the administrators of both servers,
// restarts, kills and rolling updates. A change must be refused with a fix that works, or cost nothing. Between the steps, the test checks
// this:
//
//   - status and verify report no loss, and `recover --yes` publishes nothing.
//   - `maintain --dry-run` counts at least the rows whose messages the stream holds.
//   - Every event is stored once, in order, and under one id.
//
// Then one real incident follows, and the recovery may repeat only as many rows as its plan announces. In the end, maintain must delete new
// rows whose messages have expired. A seed distributes the kinds of step over the histories. It also chooses in which of them messages
// expire, and which run with a NATS cluster.
package retention_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// entry is what the test knows about a row. Its number is the row's payload.
type entry struct {
	table      *outbox
	status     string // as SQL
	stored     bool   // NATS has received its message
	doneBefore bool   // it was done when its outbox joined, and has stayed so
	leftOut    bool   // by slot.snapshot: skip, or by --dismiss
	deleted    bool
}

func (e *entry) pending() bool { return e.status == e.table.pending }

// numbers returns the rows that are not deleted and meet a condition, in order.
func (h *history) numbers(meets func(*entry) bool) []int {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(h.ledger)), func(n int) bool { return h.ledger[n].deleted || !meets(h.ledger[n]) })
}

// readMessages marks the rows whose messages have been published. A plain subscription also sees those that the stream removes at once.
func (h *history) readMessages() {
	if err := h.conn.Flush(); err != nil {
		h.Fatal(err)
	}
	for {
		m, err := h.messages.NextMsg(time.Microsecond)
		if errors.Is(err, nats.ErrTimeout) {
			if waiting, _, _ := h.messages.Pending(); waiting == 0 {
				return
			}
			continue
		}
		var n int
		if err != nil || json.Unmarshal(m.Data, &n) != nil || h.ledger[n] == nil {
			h.Fatalf("message %v: %v", m, err)
		}
		h.ledger[n].stored = true
	}
}

// checkDeleted fails the test if a row is gone that was neither stored, nor done before, nor left out.
func (h *history) checkDeleted() {
	h.readMessages()
	left := map[int]bool{}
	for _, o := range h.tables {
		for _, n := range testkit.Column[int](h, h.URL, fmt.Sprintf("SELECT payload::int FROM %s", o.name)) {
			left[n] = true
		}
	}
	for _, n := range h.numbers(func(*entry) bool { return true }) {
		e := h.ledger[n]
		if e.deleted = !left[n]; e.deleted && !e.stored && !e.doneBefore && !e.leftOut {
			h.Fatalf("row %d of %s, with status %s, was deleted and never published", n, e.table.name, e.status)
		}
	}
}

// join records what the first start, or the start with a new outbox, makes of the rows that it has.
func (h *history) join(o *outbox) {
	for _, n := range h.numbers(func(e *entry) bool { return e.table == o }) {
		e := h.ledger[n]
		e.doneBefore, e.leftOut = e.status == o.done && !e.pending(), e.pending() && h.skip && len(h.joined) == 1
	}
}
