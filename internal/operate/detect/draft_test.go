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
