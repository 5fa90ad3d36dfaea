package changes

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// twoTables returns a reading in which a and b can be published. a has a partition with rows, and an empty one.
func twoTables() Reading {
	signature := Signature{Member: "m", Content: "c", Columns: "v", File: 1, Labels: "1 ", Routing: "r", Shape: "s"}
	parts := map[uint32]SeenPart{11: {Part: Part{File: 11, Link: "x"}}, 12: {Part: Part{File: 12, Link: "x", Empty: 50}}}
	return Reading{Publication: "p", Began: 25, Ended: 30, Tables: map[string]Seen{
		"a": {OID: 1, Signature: signature, Settled: 15, Parts: parts, Checked: 7},
		"b": {OID: 2, Signature: signature, Settled: 15},
	}}
}

// edited returns twoTables after a change of a.
func edited(edit func(*Seen)) Reading {
	r := twoTables()
	a := r.Tables["a"]
	edit(&a)
	r.Tables["a"] = a
	return r
}

func streamingLedger() Ledger { return NewLedger(twoTables(), func(string) string { return "" }) }

// restarted returns the next ledger, as it is read from the checkpoint.
func restarted(t *testing.T, l Ledger, r Reading, confirmed, end decoder.LSN) Ledger {
	t.Helper()
	before := string(l.Encode())
	next := l.Next(r, confirmed, end)
	if string(l.Encode()) != before {
		t.Fatalf("the plan has changed the saved ledger to %s", l.Encode())
	}
	saved, err := DecodeLedger(next.Encode())
	if err != nil {
		t.Fatal(err)
	}
	return saved
}

func isNumbered(l Ledger, oid uint32, commit decoder.LSN) bool {
	return slices.ContainsFunc(l.Ranges, func(r Range) bool { return r.OID == oid && r.Has(commit) })
}

func TestRestartsNeverRenumberATransactionAndCopyAfterEveryGap(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := streamingLedger()
		confirmed, end := decoder.LSN(20), decoder.LSN(20)
		for range 12 {
			confirmed = min(end, confirmed+decoder.LSN(random.IntN(4)))
			end += decoder.LSN(1 + random.IntN(3))
			r := twoTables()
			switch random.IntN(6) {
			case 0:
				delete(r.Tables, "a")
			case 1:
				r = edited(func(a *Seen) { a.Problem = "unfit" })
			case 2:
				clear(r.Tables)
			}
			next := restarted(t, l, r, confirmed, end)

			for name, table := range twoTables().Tables {
				for commit := confirmed; commit < end; commit++ {
					if isNumbered(l, table.OID, commit) != isNumbered(next, table.OID, commit) {
						t.Fatalf("seed %d: commit %s has the ranges %v, and then %v", seed, commit, l.Ranges, next.Ranges)
					}
				}

				seen, listed := r.Tables[name]
				live := listed && seen.Problem == ""
				resumes := live && !isNumbered(l, table.OID, end)
				state := next.Tables[name]
				if isNumbered(next, table.OID, end) != live || (state.Wanted != "") != resumes {
					t.Fatalf("seed %d: table %s from %s to %s", seed, name, l.Encode(), next.Encode())
				}
				if resumes {
					state.Wanted = ""
					next.Tables[name] = state
				}
			}
			l = next
		}
	}
}

func TestWhatARestartMakesOfAnAlteredTable(t *testing.T) {
	for name, tc := range map[string]struct {
		edit func(*Seen)
		want string
	}{
		"published again":                    {func(a *Seen) { a.Signature.Member = "2" }, Copying},
		"published again, with open writers": {func(a *Seen) { a.Signature.Member, a.Settled = "2", 0 }, Adding},
		"only open writers":                  {func(a *Seen) { a.Settled = 0 }, Streaming},
		"other columns":                      {func(a *Seen) { a.Signature.Shape = "2" }, Copying},
		"other listed partitions":            {func(a *Seen) { a.Signature.Content = "2" }, Streaming},
		"other unlisted partitions":          {func(a *Seen) { a.Signature.Content, a.Signature.Shape = "2", "" }, Copying},
		"the same unlisted partitions":       {func(a *Seen) { a.Signature.Shape = "" }, Streaming},
		"other routing":                      {func(a *Seen) { a.Signature.Routing = "2" }, Copying},
		"VACUUM FULL":                        {func(a *Seen) { a.Signature.File = 2 }, Streaming},
		"a grant":                            {func(a *Seen) { a.Signature.Columns = "2" }, Streaming},
		"a rewritten column":                 {func(a *Seen) { a.Signature.Columns, a.Signature.File = "2", 2 }, Copying},
		"a renamed label":                    {func(a *Seen) { a.Signature.Labels = "2 " }, Copying},
		"a renamed label of the filter":      {func(a *Seen) { a.Signature.Labels, a.Lacking = "2 ", "x" }, Suspended},
		"a label is yet to be added":         {func(a *Seen) { a.Signature.Labels, a.Lacking = "1 2 ", "x" }, Streaming},
	} {
		r := edited(tc.edit)
		l := streamingLedger()
		for restart := range 2 {
			l = restarted(t, l, r, 20, 40)
			if got := l.Statuses(); got[0].State != tc.want || got[1].State != Streaming {
				t.Errorf("%s, restart %d: got %+v", name, restart, got)
			}
		}
		if tc.want == Copying && l.Tables["a"].Signature != r.Tables["a"].Signature {
			t.Errorf("%s: every restart would copy the table", name)
		}
	}
}

func TestATableIsAddedOnlyOnceTheSlotCanDecodeIt(t *testing.T) {
	for name, tc := range map[string]struct {
		was            Ledger
		confirmed      decoder.LSN
		conflict, want string
	}{
		"before the publication":     {confirmed: 14, want: Adding},
		"after it":                   {confirmed: 15, want: Copying},
		"with a conflict":            {confirmed: 15, conflict: "columns", want: Suspended},
		"during a renumbering":       {was: Ledger{Renumbered: 21}, confirmed: 20, want: Adding},
		"after a renumbering":        {was: Ledger{Renumbered: 21}, confirmed: 21, want: Copying},
		"during another publication": {was: Ledger{Publication: "old", Ranges: []Range{{OID: 9, To: 21}}}, confirmed: 20, want: Adding},
		"after another publication":  {was: Ledger{Publication: "old", Ranges: []Range{{OID: 9, To: 21}}}, confirmed: 21, want: Copying},
	} {
		r := twoTables()
		r.Conflict = tc.conflict
		l := restarted(t, tc.was, r, tc.confirmed, 40)
		decodes := l.Publication == "p" && l.Since == tc.confirmed
		if l.Status("a").State != tc.want || decodes != (tc.want == Copying) {
			t.Errorf("%s: got %s", name, l.Encode())
		}
	}

	if l := restarted(t, Ledger{Renumbered: 21}, Reading{}, 20, 40); l.Renumbered != 21 {
		t.Error("a ledger without tables forgets the renumbering")
	}
}

func TestAnOldServerMustPassTheAttachmentOfAWrittenTable(t *testing.T) {
	for part, want := range map[SeenPart][2]string{
		{Part: Part{File: 13, Link: "y"}}:             {Adding, Copying},
		{Part: Part{File: 99, Link: "y", Empty: 9}}:   {Adding, Copying},
		{Part: Part{File: 13, Link: "y", Empty: 9}}:   {Streaming, Streaming},
		{Part: Part{File: 13, Link: "y"}, Born: true}: {Streaming, Streaming},
	} {
		r := edited(func(a *Seen) { a.Parts[13] = part })
		r.Cached = true
		before := restarted(t, streamingLedger(), r, r.Ended-1, 40)
		after := restarted(t, before, r, r.Ended, 50)
		if got := [2]string{before.Status("a").State, after.Status("a").State}; got != want {
			t.Errorf("%+v: got %v, want %v", part, got, want)
		}
	}
}

func TestAfterARestoreEveryTableIsCopiedWithinTheShorterWAL(t *testing.T) {
	l := Ledger{
		Since: 90, Renumbered: 90, Ranges: []Range{{1, 5, 80}, {1, 90, 0}, {2, 5, 9}},
		Tables: map[string]State{"a": {Attached: 90, Copy: CopyState{Run: Run{ID: "r"}}}, "b": {Problem: "unfit"}},
	}
	want := Ledger{
		Since: 20, Renumbered: 40, Ranges: []Range{{1, 5, 40}, {1, 40, 0}, {2, 5, 9}}, Planned: event.Position{Timeline: 2, Commit: 39},
		Tables: map[string]State{"a": {Attached: 40, Wanted: "restored"}, "b": {Problem: "unfit", Wanted: "restored"}},
	}
	l.Rebase("restored", 2, 20, 40)
	if !reflect.DeepEqual(l, want) {
		t.Errorf("got %s, want %s", l.Encode(), want.Encode())
	}
}
