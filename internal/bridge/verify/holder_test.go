package verify

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/slot"
)

func TestOnlyASteadyHolderCountsAsABridge(t *testing.T) {
	for name, c := range map[string]struct {
		pids   []int // one reading a second
		absent bool
	}{
		"free":              {[]int{0, 0, 0, 0, 0, 0, 0}, true},
		"held":              {[]int{1, 1, 1, 1, 1, 1, 1}, false},
		"taken over late":   {[]int{0, 0, 0, 0, 0, 2, 2}, false},
		"ending at a start": {[]int{1, 1, 2, 2, 3, 3, 4}, true},
	} {
		var w holderWatch
		absent := false
		for second, pid := range c.pids {
			absent = w.absent(&slot.State{ActivePID: pid}, time.Unix(int64(second), 0))
		}
		if absent != c.absent {
			t.Errorf("%s: absent is %v", name, absent)
		}
	}
}
