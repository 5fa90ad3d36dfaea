package oldrows

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAReplayIsPushedOutOnceAnyStreamRemovesItsFirstMessage(t *testing.T) {
	r := ReplayResult{Streams: []publish.State{{Last: 50}, {Last: 10}, {}}}
	for first, want := range map[uint64]bool{11: false, 12: true} {
		if got := r.IsPushedOut(&missing.Found{Streams: []publish.State{{First: 40}, {First: first}, {First: 1}}}); got != want {
			t.Errorf("the stream begins at %d: got %t", first, got)
		}
	}
}

func TestAGapStaysOpenUnlessTheReplayLeavesNoWantedRow(t *testing.T) {
	for name, c := range map[string]struct {
		coverage
		open bool
	}{
		"all rows were compared, and none is left out":   {coverage{}, false},
		"the older rows are not compared yet":            {coverage{onlyGap: true}, true},
		"an earlier gap is open":                         {coverage{otherGap: true}, true},
		"a row is left out":                              {coverage{leftOut: 1}, true},
		"a row is left out, and the operator set bounds": {coverage{leftOut: 1, bounded: true}, false},
		"bounds do not close an earlier gap":             {coverage{otherGap: true, bounded: true}, true},
		"a recovery has yet to verify":                   {coverage{recovery: true}, true},
		"a recovery with bounds has yet to verify":       {coverage{recovery: true, bounded: true}, true},
	} {
		if got := c.gapStaysOpen(); got != c.open {
			t.Errorf("%s: the gap stays open: %t", name, got)
		}
	}
}
