package poller_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// One row stays parked, so no batch runs that would mark the discarded ones.
func TestBucketFullOfDiscardedRowsIsFreedByForget(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'bad', n, 'large', jsonb_build_object('pad', repeat('x', 2000)) FROM generate_series(1, 150) n`)
	// The bucket holds about 100 rows. The others must not fill it again, or the order of the partitions would decide whether z is published.
	b := e.start(pollConfig + "park: {max_bytes: 128KiB}\n")
	testkit.Eventually(t, 20*time.Second, func() bool { return b.log.has("publishing is paused") }, "the bucket is full")
	e.Resolve(parking.Discard, e.RowsIn(parking.Parked)[1:])
	e.Insert("z", 1, 10)

	discarded := e.RowsIn(parking.Discarded)
	if refused := e.Resolve(parking.Forget, discarded); len(refused) > 0 {
		t.Errorf("refused: %v", refused)
	}
	e.WantEvents("z", "1")
	pending := testkit.Column[string](t, e.URL, "SELECT id::text FROM outbox WHERE published_at IS NULL")
	rows := e.Rows()
	for _, r := range discarded {
		if slices.Contains(pending, r.ID) || slices.ContainsFunc(rows, func(o *parking.Row) bool { return o.Name == r.Name }) {
			t.Fatalf("forgotten row %s is unpublished, or in the bucket", r.ID)
		}
	}
}

func TestRowOfAnotherTableIsNotForgotten(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.Insert("a", 1, 2000)
	e.WantStates("parked 1")
	var m event.Message
	(&parking.Row{Source: "app", Table: "public.other", Name: "x", EventType: "2", State: parking.Discarded}).Fill(&m, e.Operator().PutSubject, 1<<20)
	revision, err := e.Operator().Put(t.Context(), parking.BucketKey("app", "x"), nil, 0, m.Headers...)
	if err != nil {
		t.Fatal(err)
	}
	if refused := e.Resolve(parking.Forget, e.Rows()); len(refused) != 2 || !strings.Contains(refused[revision], "not configured") {
		t.Errorf("refused: %v", refused)
	}
	e.WantStates("parked 1, discarded 2")
}

// Another instance may discard and forget a row between two reads of this one.
func TestAggregateContinuesIfItsParkedRowWasForgottenUnseen(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.Insert("a", 1, 2000)
	e.WantStates("parked 1")
	e.Insert("a", 2, 10)
	for n := range 3 { // time for every poller to read the parked row
		e.Insert("b", n, 10)
		e.wantUnpublished("1 2")
	}
	row := e.Rows()[0]
	testkit.Exec(t, e.URL, "DELETE FROM outbox WHERE aggregate_id = 'a' AND event_type = '1'")
	settled, err := parking.ReadSettled(t.Context(), e.Operator(), "app")
	if err == nil {
		err = settled.Advance(t.Context(), e.Operator(), "app", row.Revision, nil)
	}
	if err == nil {
		err = e.Operator().Purge(t.Context(), parking.BucketKey("app", row.Name), row.Revision)
	}
	if err != nil {
		t.Fatal(err)
	}
	e.WantEvents("a", "2")
}
