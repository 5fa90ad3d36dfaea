package pipeline

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestEndsArePassedOnceALaterLSNIsFinished(t *testing.T) {
	seen := seenEnds{at: time.Unix(10, 0)}
	for _, step := range []struct {
		name              string
		askedAt           int64
		current, finished decoder.LSN
		want              bool
	}{
		{"the LSN is older than the ends", 9, 100, 100, false},
		{"another instance may have sent a row", 11, 200, 199, false},
		{"newer WAL does not matter", 12, 300, 200, true},
	} {
		if got := seen.arePassed(step.current, time.Unix(step.askedAt, 0), step.finished); got != step.want {
			t.Errorf("%s: passed is %v", step.name, got)
		}
	}
}
