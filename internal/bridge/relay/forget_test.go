package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// requestAll requests an action for all rows in a state, and returns why rows were refused.
func (e *parkingEnv) requestAll(t *testing.T, what parking.Action, state parking.State) map[uint64]string {
	t.Helper()
	var rows []*parking.Row
	for _, r := range e.parked(t) {
		if r.State == state {
			rows = append(rows, r)
		}
	}
	outcome, err := parking.Resolve(t.Context(), e.operator(t), "app", what, rows, 20*time.Second)
	if err != nil || !outcome.Answered || len(rows) == 0 {
		t.Fatalf("%s %d rows: no answer; error %v", what, len(rows), err)
	}
	return outcome.Refused
}

func TestBucketFullOfDiscardedRowsIsFreedByForget(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, baseConfig+"park: {max_bytes: 64KiB}\n", func(*parkingEnv) {})
	e.insert(t, "z", 0, 10)
	e.wantEvents(t, "z", " 0")
	testkit.Exec(t, e.url, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
	testkit.Exec(t, e.url, "INSERT INTO outbox (aggregate_type, aggregate_id) SELECT 'bad', n FROM generate_series(1, 65) n")
	e.insert(t, "z", 1, 10)
	testkit.Eventually(t, 30*time.Second, func() bool { // a discard frees the room of the values, so some more rows are parked
		if strings.Contains(e.states(t), "parked") {
			e.requestAll(t, parking.Discard, parking.Parked)
		}
		p := e.problem()
		return p != nil && time.Since(p.Since) > 1500*time.Millisecond && !strings.Contains(e.states(t), "parked")
	}, "the bucket is full of discarded rows")

	if refused := e.requestAll(t, parking.Forget, parking.Discarded); len(refused) > 0 {
		t.Errorf("refused: %v", refused)
	}
	e.wantEvents(t, "z", " 0 1")
	if refused := e.requestAll(t, parking.Forget, parking.Parked); len(refused) == 0 || len(refused) != len(e.parked(t)) {
		t.Errorf("%d of the parked rows are refused: %s", len(refused), e.states(t))
	}
}

// An interrupted copy starts over, and would park or publish a forgotten row again.
func TestNoRowIsForgottenDuringTheInitialCopy(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, baseConfig+"park: {max_rows: 1}\n", func(e *parkingEnv) {
		testkit.Exec(t, e.url, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
		testkit.Exec(t, e.url, "INSERT INTO outbox (aggregate_type, aggregate_id) SELECT 'bad', n FROM generate_series(1, 4) n")
	})
	e.wantStates(t, "parked ")
	e.requestAll(t, parking.Discard, parking.Parked)
	for _, why := range e.requestAll(t, parking.Forget, parking.Discarded) {
		if !strings.Contains(why, "initial copy") {
			t.Errorf("refused: %s", why)
		}
	}
	e.wantStates(t, "discarded , parked ")
}
