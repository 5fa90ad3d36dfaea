package main

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestRecoverBeginsWithTheVerdictAndRepeatsNothing(t *testing.T) {
	var printed strings.Builder
	out, _, _ := screen.New(&printed, &printed)
	text := &planText{out: out, yes: true}

	for _, rows := range []int64{3, 5} {
		r := &recovery.Recovery{}
		r.State = incident.State{Slot: incident.Missing, Counted: true, Outboxes: []incident.Outbox{{Table: "t", Stream: "S", Kept: true, Doubtful: rows}}}
		r.Plan = incident.Make(&r.State)
		text.noteWhyWhole("the table has no order")
		text.printVerdict(r)
		text.printDetails(r)
	}

	verdict := sentence(incident.SlotMissing.Incident("").What)
	if !strings.HasPrefix(printed.String(), verdict) {
		t.Errorf("the plan does not begin with %q:\n%s", verdict, &printed)
	}
	for part, want := range map[string]int{verdict: 1, "the table has no order": 1, "already deleted": 1, "lacks 3 rows": 1, "lacks 5 rows": 1, "May arrive twice": 2} {
		if n := strings.Count(printed.String(), part); n != want {
			t.Errorf("%q is printed %d times, want %d:\n%s", part, n, want, &printed)
		}
	}
}

func TestVerifySplitsLateMessagesThatItsVerdictCountsInPart(t *testing.T) {
	if note := describeLate(&missing.Counts{Late: 10, Republished: 8}); !strings.HasPrefix(note, "8 from a repair or a replay, and 2 from parked rows") {
		t.Error(note)
	}
}
