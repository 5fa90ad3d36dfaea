package changes

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

func TestATableIsCopiedIfRowsCameOrWentUnstreamed(t *testing.T) {
	drop := func(oid uint32) func(*Seen) { return func(a *Seen) { delete(a.Parts, oid) } }
	find := func(oid uint32, p SeenPart) func(*Seen) { return func(a *Seen) { a.Parts[oid] = p } }
	enum := Enum{Column: "state", Labels: []string{"kept"}}
	addLabel := func(a *Seen) { a.Enums = []Enum{enum} }
	nothing := func(*Seen) {}

	for name, tc := range map[string]struct {
		notes  []Note
		edit   func(*Seen)
		copied bool
	}{
		"rows are dropped":                        {nil, drop(11), true},
		"an empty partition is dropped":           {nil, drop(12), false},
		"it is filled":                            {[]Note{{Part: 12, Commit: 50}}, nothing, false},
		"it is filled and dropped":                {[]Note{{Part: 12, Commit: 60}}, drop(12), true},
		"it is filled before a copy, and dropped": {[]Note{{Part: 12, Commit: 60, Covered: true}}, drop(12), true},
		"it was found empty after a change":       {[]Note{{Part: 12, Commit: 49}}, nothing, true},
		"a copy follows that change":              {[]Note{{Part: 12, Commit: 49, Covered: true}}, nothing, false},
		"an unseen partition had rows":            {[]Note{{Part: 13, Commit: 60}}, nothing, true},
		"a copy follows those rows":               {[]Note{{Part: 13, Commit: 60, Covered: true}}, nothing, false},
		"an unseen partition was truncated":       {[]Note{{Part: 13, Commit: 60}}, find(13, SeenPart{Part: Part{14, "y", 70}}), true},
		"old rows are attached again":             {nil, find(11, SeenPart{Part: Part{14, "y", 0}, Kept: true}), true},
		"a label is added":                        {[]Note{{Label: enum.digest("kept")}}, addLabel, false},
		"one of two new labels is renamed":        {[]Note{{Label: enum.digest("gone")}, {Label: enum.digest("kept")}}, addLabel, true},
	} {
		l := streamingLedger()
		for _, n := range tc.notes {
			s := l.Tables["a"]
			saved := string(l.Encode())
			changed := s.Take(n)
			if s.SameNotes(l.Tables["a"]) || string(l.Encode()) != saved {
				t.Errorf("%s: an earlier copy of the state has the note", name)
			}
			if changed {
				l.Tables["a"] = s
			}
		}

		r := edited(tc.edit)
		s := restarted(t, l, r, 20, 40).Tables["a"]
		s.Follow(r.Tables["a"])
		if (s.Wanted != "") != tc.copied {
			t.Errorf("%s: the reason for a copy is %q", name, s.Wanted)
		}

		s.Wanted = "due"
		s.Follow(r.Tables["a"])
		if s.Wanted != "due" {
			t.Errorf("%s: the same reading changes the reason to %q", name, s.Wanted)
		}
	}
}

func TestALockedPartitionIsJudgedLater(t *testing.T) {
	for oid, copied := range map[uint32]bool{11: true, 12: false, 13: false} {
		s := streamingLedger().Tables["a"]
		seen := twoTables().Tables["a"]
		seen.Checked++
		seen.Parts[oid] = SeenPart{Part: Part{File: 99, Link: "x"}, Locked: true}
		s.Follow(seen)
		if s.Wanted != "" || s.Checked == seen.Checked {
			t.Errorf("while %d is locked: %+v", oid, s)
		}

		seen.Parts[oid] = SeenPart{Part: Part{File: 99, Link: "x", Empty: 70}}
		s.Follow(seen)
		if (s.Wanted != "") != copied || s.Checked != seen.Checked {
			t.Errorf("after %d was found empty: %+v", oid, s)
		}
	}
}

func TestWhichPartitionsWereAttachedThroughout(t *testing.T) {
	live := streamingLedger().Tables["a"]
	suspended := live
	suspended.Problem = "unfit"
	for name, tc := range map[string]struct {
		state      State
		link       string
		born, want bool
	}{
		"unchanged":              {live, "x", false, true},
		"attached again":         {live, "y", false, false},
		"not followed":           {suspended, "x", false, false},
		"created as a partition": {suspended, "y", true, true},
		"not listed":             {State{}, "x", false, true},
		"detached":               {State{}, "", false, false},
	} {
		if got := tc.state.Kept(11, SeenPart{Part: Part{Link: tc.link}, Born: tc.born}); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestEveryNewLabelOfEveryColumnIsFoundOnce(t *testing.T) {
	columns := []Column{{Name: "one"}, {Name: "other"}, {Name: "many", Type: pgjson.Type{Kind: pgjson.Array, Element: &pgjson.Type{}}}}
	f := NewLabelFinder(columns, []Enum{{Column: "hidden"}, {Column: "many"}, {Column: "one", Labels: []string{"a"}}, {Column: "other"}})
	for _, tc := range []struct {
		row  string
		want int
	}{{"a - -", 0}, {"a a -", 1}, {"b a {a,NULL,b}", 3}, {"~ b {b,c}", 2}, {"b b {c,a}", 0}} {
		if got := f.Find(wordsOf(tc.row)); len(got) != tc.want {
			t.Errorf("%s has %d new labels, want %d", tc.row, len(got), tc.want)
		}
	}
}
