package detect_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

func TestDraftSkipsOnlyUnorderedRowsWithoutMark(t *testing.T) {
	plain := detect.Find{HasRows: true, Numbering: "ALTER"}
	for _, c := range []struct {
		finds []detect.Find
		want  string
	}{
		{[]detect.Find{plain}, "skip"},
		{[]detect.Find{plain, {HasRows: true}}, ""},
		{[]detect.Find{{HasRows: true, Numbering: "ALTER", Marks: true}}, ""},
	} {
		if got := detect.Draft(c.finds, nil, false).Values["slot.snapshot"]; got != c.want {
			t.Errorf("%+v: slot.snapshot is %q, want %q", c.finds, got, c.want)
		}
	}
}

func TestQuoteInOneNameLeavesOtherTablesUsable(t *testing.T) {
	usable, skipped := detect.Usable([]detect.Find{{Table: `a."b`}, {Table: "a.b"}}, false)
	if len(usable) != 1 || usable[0].Table != "a.b" || len(skipped) != 1 {
		t.Errorf("usable %+v, skipped %+v", usable, skipped)
	}
}
