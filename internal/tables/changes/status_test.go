package changes

import (
	"testing"
)

func TestStatusNamesTheWorstStateOfATable(t *testing.T) {
	run, waiting, cut := Run{ID: "a", Why: "asked", Rows: 5, Estimate: 9}, Run{ID: "a", Why: "asked", Problem: "parked"}, Run{ID: "b", Why: "gap", Incomplete: "discarded"}
	for _, c := range []struct {
		of            State
		state, copied string
	}{
		{State{}, Streaming, ""},
		{State{Copy: CopyState{Run: run, Last: cut}}, Copying, "the snapshot has read 5 of about 9 rows (asked)"},
		{State{Wanted: "gap", Copy: CopyState{Run: run}}, Copying, "the snapshot has read 0 rows (gap)"},
		{State{Copy: CopyState{Run: waiting}}, Postponed, "the snapshot has read 0 rows (asked)"},
		{State{Copy: CopyState{KeyRun: waiting}}, Postponed, ""},
		{State{Copy: CopyState{Last: cut}}, Incomplete, "the last snapshot read 0 rows (gap)"},
		{State{Problem: new(Ledger).admit(Reading{Publication: "p"}, Seen{}, 0)}, Adding, ""},
		{State{Problem: "dropped", Copy: CopyState{KeyRun: waiting}}, Suspended, ""},
	} {
		l := Ledger{Tables: map[string]State{"t": c.of}}
		if got := l.Status("t"); got.State != c.state || got.Copied() != c.copied {
			t.Errorf("%+v is %s, %q; want %s, %q", c.of, got.State, got.Copied(), c.state, c.copied)
		}
	}
}

func TestTheCopyOfABoxDoesNotCompleteATable(t *testing.T) {
	box := Run{ID: "a", Box: []float64{1, 2, 3, 4}}
	l := Ledger{Tables: map[string]State{"t": {Copy: CopyState{Last: box, Lacking: "discarded"}}}}
	if got := l.Status("t"); got.State != Incomplete || box.IsFull() {
		t.Errorf("got %+v, and markers: %t", got, box.IsFull())
	}
}
