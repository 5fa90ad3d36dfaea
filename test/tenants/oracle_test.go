package tenants_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// exitCode returns the code with which the manual lets a bridge exit after a mistake, or 0 if the other outboxes go on.
// docs/grow.md has the table.
func exitCode(mistake kind, mode env.Mode, atStart bool) int {
	type situation struct {
		mistake        kind
		polls, atStart bool
	}
	return map[situation]int{
		{dropped, false, false}: 7,
		{dropped, false, true}:  7,
		{dropped, true, false}:  5,
		{dropped, true, true}:   2,
		{unfit, true, false}:    7,
		{unfit, true, true}:     7,
		{revoked, true, true}:   5,
	}[situation{mistake, mode.Polls(), atStart}]
}

// judge writes a row to each outbox without a trouble. These rows must be published soon, unless the manual says that the source stops.
func (h *history) judge(restarted bool) {
	var rows []row
	for tenant := range h.tenants {
		if !h.troubles(tenant) {
			rows = append(rows, h.write(tenant))
		}
	}

	if code := exitCode(h.mistake().kind, h.mode, restarted); code != 0 {
		h.awaitExits(code)
		return
	}
	h.beginWait(rows).await()
	if h.mode.Polls() {
		h.awaitLocksInStatus()
	}
}

// awaitExits waits until every instance has ended.
func (h *history) awaitExits(want int) {
	for _, i := range h.instances {
		code := i.Wait(h, timeout)
		h.tell("%s exits with code %d: %s", i, code, i.lastWords())
		checkExit(h, code, i.lastWords(), want, h.mistake().table())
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

// awaitLocksInStatus waits until status names every locked outbox.
func (h *history) awaitLocksInStatus() {
	var output string
	named := testkit.Drained(timeout/2, func() int {
		_, output = h.command("status")
		return len(h.unnamedLocks(output))
	})
	if !named {
		h.checkStatus(output)
	}
}

// checkStatus checks that the output of status calls each locked outbox locked.
func (h *history) checkStatus(output string) {
	if tables := h.unnamedLocks(output); len(tables) > 0 {
		h.Errorf("status does not say that %s is locked:\n%s", tables, output)
	}
}

func (h *history) unnamedLocks(output string) (tables []string) {
	for _, t := range h.locks() {
		saysSo := func(line string) bool { return strings.Contains(line, t.table()) && strings.Contains(line, "lock") }
		if !slices.ContainsFunc(strings.Split(output, "\n"), saysSo) {
			tables = append(tables, t.table())
		}
	}
	return tables
}
