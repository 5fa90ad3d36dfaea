package parker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestBucketFullOfDiscardedRowsIsFreedByForget(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.Config+"park: {max_bytes: 64KiB}\n", func(*inprocess.Parking) {})
	e.Insert("z", 0, 10)
	e.WantEvents("z", "0")
	testkit.Exec(t, e.URL, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
	testkit.Exec(t, e.URL, "INSERT INTO outbox (aggregate_type, aggregate_id) SELECT 'bad', n FROM generate_series(1, 65) n")
	e.Insert("z", 1, 10)
	testkit.Eventually(t, 30*time.Second, func() bool { // a discard frees the room of the values, so some more rows are parked
		if strings.Contains(e.States(), "parked") {
			e.Resolve(parking.Discard, e.RowsIn(parking.Parked))
		}
		p := e.problem()
		return p != nil && time.Since(p.Since) > 1500*time.Millisecond && !strings.Contains(e.States(), "parked")
	}, "the bucket is full of discarded rows")

	if refused := e.Resolve(parking.Forget, e.RowsIn(parking.Discarded)); len(refused) > 0 {
		t.Errorf("refused: %v", refused)
	}
	e.WantEvents("z", "0 1")
	if refused := e.Resolve(parking.Forget, e.RowsIn(parking.Parked)); len(refused) == 0 || len(refused) != len(e.Rows()) {
		t.Errorf("%d of the parked rows are refused: %s", len(refused), e.States())
	}
}

// An interrupted copy starts over, and would park or publish a forgotten row again.
func TestNoRowIsForgottenDuringTheInitialCopy(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.Config+"park: {max_rows: 1}\n", func(e *inprocess.Parking) {
		testkit.Exec(t, e.URL, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
		testkit.Exec(t, e.URL, "INSERT INTO outbox (aggregate_type, aggregate_id) SELECT 'bad', n FROM generate_series(1, 4) n")
	})
	e.WantStates("parked ")
	e.Resolve(parking.Discard, e.RowsIn(parking.Parked))
	for _, why := range e.Resolve(parking.Forget, e.RowsIn(parking.Discarded)) {
		if !strings.Contains(why, "initial copy") {
			t.Errorf("refused: %s", why)
		}
	}
	e.WantStates("discarded , parked ")
}
