package changes

import "testing"

func TestWhenATableIsCopied(t *testing.T) {
	const gap = "its changes were not published for a time"
	now := Signature{Member: "1"}
	for name, tc := range map[string]struct {
		state State
		open  bool
		want  string
	}{
		"a new table is copied":         {State{}, false, "the table was added"},
		"an unchanged table is not":     {State{Signature: now}, true, ""},
		"a copy that was due stays due": {State{Signature: now, Wanted: "asked"}, true, "asked"},
		"a closed range is a gap":       {State{Signature: now}, false, gap},
		"a suspension is a gap":         {State{Signature: now, Problem: "unfit"}, true, gap},
		"a drift is named before a gap": {State{Signature: Signature{Member: "1", Labels: "a"}}, false, renamedLabel},
	} {
		if got := tc.state.whyCopy(now, tc.open); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestWhenAPartitionNeedsACopy(t *testing.T) {
	filled := Part{File: 1, Link: "a"}
	empty := Part{File: 2, Link: "a", Empty: 9}
	rewritten := Part{File: 2, Link: "a"}
	reattached := Part{File: 1, Link: "b"}
	for name, tc := range map[string]struct {
		was   Part
		known bool
		now   SeenPart
		next  Part
		why   string
	}{
		"an unchanged one keeps its record":       {empty, true, SeenPart{Part: rewritten}, empty, ""},
		"all rows of a created one were streamed": {Part{}, false, SeenPart{Part: filled, Born: true}, filled, ""},
		"one with a streamed change is not empty": {Part{}, true, SeenPart{Part: empty, Born: true}, rewritten, ""},
		"attaching an empty one needs none":       {Part{}, false, SeenPart{Part: empty}, empty, ""},
		"attaching rows needs one":                {Part{}, false, SeenPart{Part: filled}, filled, AttachedPart},
		"attaching rows again needs one":          {filled, true, SeenPart{Part: reattached}, reattached, AttachedPart},
		"VACUUM FULL needs none":                  {filled, true, SeenPart{Part: rewritten, Kept: true}, rewritten, ""},
		"TRUNCATE needs one":                      {filled, true, SeenPart{Part: empty}, empty, rewrittenPart},
	} {
		next, why := followPart(tc.was, tc.known, tc.now)
		if next != tc.next || why != tc.why {
			t.Errorf("%s: got %+v and %q", name, next, why)
		}
	}
}

func TestSignatureFromBeforeTypesWereRecordedIsNoDrift(t *testing.T) {
	if why := (Signature{Member: "1"}).Drift(Signature{Member: "1", Types: "t"}); why != "" {
		t.Errorf("drift %q", why)
	}
}
