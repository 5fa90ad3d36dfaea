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
