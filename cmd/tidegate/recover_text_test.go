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

func TestRecoverReportsEachPublishedRowOnceAndInOrder(t *testing.T) {
	var printed strings.Builder
	out, _, _ := screen.New(&printed, &printed)
	text, r := &planText{out: out}, &recovery.Recovery{Plan: &incident.Plan{}}
	r.State.SlotName = "s"

	text.printStep(r, incident.Step{Action: incident.Replay}, &recovery.Result{Published: 2})
	text.printStep(r, incident.Step{Action: incident.Verify}, &recovery.Result{Published: 3})

	want := "Created slot s again\nPublished 2 rows from the outboxes\nPublished 1 more row from the outboxes; consumers may get it after newer events\n"
	if printed.String() != want {
		t.Errorf("got\n%swant\n%s", &printed, want)
	}
}

func TestRecoverAnnouncesMoreOnlyForALossOrARepeat(t *testing.T) {
	for kind, want := range map[string]bool{"done_before": false, "dismissed": true} {
		var printed strings.Builder
		out, _, _ := screen.New(&printed, &printed)
		more := recovery.More{Plan: incident.Plan{Lost: []incident.Cost{{Kind: kind, What: "the caveat"}}}}
		printMore(out, &recovery.Recovery{Plan: &incident.Plan{}}, more)
		if strings.Contains(printed.String(), "shown more") != want || !strings.Contains(printed.String(), "the caveat") {
			t.Errorf("%s:\n%s", kind, &printed)
		}
	}
}

func TestVerifySplitsLateMessagesThatItsVerdictCountsInPart(t *testing.T) {
	if note := describeLate(&missing.Counts{Late: 10, Republished: 8}); !strings.HasPrefix(note, "8 from a repair or a replay, and 2 from parked rows") {
		t.Error(note)
	}
}
