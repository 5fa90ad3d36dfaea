package retention_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// checkAgreement compares what explain, status, verify and maintain say with the ledger, and with each other.
func (h *history) checkAgreement() {
	h.awaitPublished()
	joined := func(e *entry) bool { return slices.Contains(h.joined, e.table) }
	unsent := h.numbers(func(e *entry) bool { return joined(e) && e.pending() && !e.stored && !e.leftOut })
	if len(unsent) > 0 {
		h.checkUnsent(unsent[0])
		h.checkUnsent(unsent[len(unsent)-1])
	}
	if stored := h.numbers(func(e *entry) bool { return e.stored }); len(stored) > 0 && !h.expires {
		if state, _ := h.explain(stored[len(stored)/2]); state != "PUBLISHED" {
			h.Fatalf("explain calls the stored row %d %s", stored[len(stored)/2], state)
		}
	}
	_, out := h.tidegate("maintain", "--dry-run", "--json")
	free := len(h.numbers(func(e *entry) bool { return e.stored || e.doneBefore || e.leftOut }))
	for _, found := range regexp.MustCompile(`"deleted_rows": *(\d+)`).FindAllStringSubmatch(out, -1) {
		n, _ := strconv.Atoi(found[1])
		free -= n
	}
	if free < 0 {
		h.Fatalf("maintain would delete %d rows too many", -free)
	}
}

// checkUnsent checks a pending row that was never published.
func (h *history) checkUnsent(n int) {
	state, text := h.explain(n)
	if state != "WAITING" && state != "UNKNOWN" || !strings.Contains(text, "tidegate recover") {
		h.Fatalf("explain calls the unpublished row %d %s", n, state)
	}
	if state == "UNKNOWN" {
		return
	}
	testkit.Eventually(h, timeout, func() bool {
		_, out := h.tidegate("status", "--bridge", strings.TrimPrefix(h.bridge.URL(""), "http://"))
		return strings.Contains(out, "of public."+h.ledger[n].table.name) && !strings.HasPrefix(out, "OK")
	}, "status reports row %d", n)
	if code, _ := h.tidegate("verify"); code != 3 {
		h.Fatalf("verify does not report row %d", n)
	}
}

func (h *history) explain(n int) (state, text string) {
	table := h.ledger[n].table.name
	id := testkit.Value[string](h, h.URL, fmt.Sprintf("SELECT id::text FROM %s WHERE payload = '%d'", table, n))
	_, text = h.tidegate("explain", "public."+table+":"+id)
	return regexp.MustCompile(`(?m)^[A-Z_]{4,}`).FindString(text), text
}
