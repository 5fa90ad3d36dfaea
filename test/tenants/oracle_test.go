package tenants_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// judge checks the state after a step. Rows of the outboxes without a trouble must be published soon.
func (h *history) judge() {
	h.beginWait(h.writeOthers()).await()
	if h.mode.Polls() {
		h.awaitStatus()
		h.beginWait(h.writeOthers()).await() // the first rows may have passed before the bridge met the trouble
	}
}

// writeOthers writes a row to each outbox that no step troubles.
func (h *history) writeOthers() (rows []row) {
	for tenant := range h.tenants {
		if !h.troubles(tenant) {
			rows = append(rows, h.write(tenant))
		}
	}
	return rows
}

// awaitExits waits until every instance has ended because of a table.
func (h *history) awaitExits(want int, table string) {
	for _, i := range h.instances {
		code := i.Wait(h, timeout)
		h.tell("%s exits with code %d: %s", i, code, i.lastWords())
		checkExit(h, code, i.lastWords(), want, table)
	}
	h.instances = nil
}

// checkExit checks that a bridge has stopped with the documented code, and has named the table that is to blame.
func checkExit(t testing.TB, code int, lastWords string, want int, table string) {
	t.Helper()
	if code != want {
		t.Errorf("the bridge exits with code %d, want %d: %s", code, want, lastWords)
	}
	if !strings.Contains(lastWords, table) {
		t.Errorf("the exit does not name %s: %s", table, lastWords)
	}
}

// awaitStatus waits until status names every polled outbox that cannot be published.
func (h *history) awaitStatus() {
	if len(h.unnamedIn("")) == 0 {
		return
	}
	var output string
	named := testkit.Drained(timeout/2, func() int {
		_, output = h.command("status")
		return len(h.unnamedIn(output))
	})
	if !named {
		h.checkStatus(output)
	}
}

func (h *history) checkStatus(output string) {
	if troubles := h.unnamedIn(output); len(troubles) > 0 {
		h.Fatalf("status does not say that %q:\n%s", troubles, output)
	}
}

// unnamedIn returns the troubles that stop a polled outbox, and that the output of status does not report.
func (h *history) unnamedIn(output string) (unnamed []string) {
	for _, t := range h.begun {
		var word string
		switch {
		case t.isLock():
			word = "lock"
		case t.isMistake():
			word = "not published"
		default:
			continue
		}

		saysSo := func(line string) bool { return strings.Contains(line, t.table()) && strings.Contains(line, word) }
		if !slices.ContainsFunc(strings.Split(output, "\n"), saysSo) {
			unnamed = append(unnamed, t.String())
		}
	}
	return unnamed
}
