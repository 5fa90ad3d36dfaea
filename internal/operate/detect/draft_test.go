package detect_test

import (
	"strings"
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

func TestDraftNamesTheMetricForLagIfASlotLeavesAMarkUnset(t *testing.T) {
	finds := []detect.Find{{Marks: true, Keys: map[string]any{"published.column": "sent_at"}}}
	for _, polls := range []bool{false, true} {
		notes := strings.Join(detect.Draft(finds, nil, polls).Notes, "\n")
		if strings.Contains(notes, "never sets sent_at: for the lag, watch the metric outbox_oldest_unpublished_age_seconds") == polls {
			t.Errorf("polling %t: %s", polls, notes)
		}
	}
}

func TestQuoteInOneNameLeavesOtherTablesUsable(t *testing.T) {
	usable, skipped := detect.Usable([]detect.Find{{Table: `a."b`}, {Table: "a.b"}}, false)
	if len(usable) != 1 || usable[0].Table != "a.b" || len(skipped) != 1 {
		t.Errorf("usable %+v, skipped %+v", usable, skipped)
	}
}
