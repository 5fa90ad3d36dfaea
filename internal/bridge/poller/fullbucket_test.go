package poller_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestBucketThatIsFullOfOldEntriesRecovers(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	config := pollConfig + "park: {max_bytes: 64KiB}\n"
	stop := e.start(config).stop
	e.Insert("a", 1, 100_000) // larger than the bucket
	e.Insert("a", 2, 10)
	e.WantStates("parked 1")
	if err := stop(); err != nil {
		t.Error(err)
	}
	for n, size := 0, 8192; size > 0; n++ {
		if _, err := e.Operator().Put(t.Context(), fmt.Sprint("part.app.x.", n), make([]byte, size), 0); err != nil {
			size /= 2
		}
	}
	e.start(config)
	e.Insert("b", 3, 10)
	e.WantEvents("b", "3")
	if why := e.RequestAndWait(parking.Discard, "1"); why != "" {
		t.Errorf("the discard is refused: %s", why)
	}
	e.WantEvents("a", "2")
}
