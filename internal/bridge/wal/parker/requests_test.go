package parker_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// The copy stands for a replay too: both publish rows from the table, while requests are carried out. It stops at row 2 while row 1
// fills the bucket.
func TestRepairWaitsForTheCopyAndSkipsItsRows(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.Config+"park: {max_rows: 1}\n", func(e *inprocess.Parking) {
		e.Insert("a", 0, 10)
		testkit.Exec(t, e.URL, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
		testkit.Exec(t, e.URL, "INSERT INTO outbox (aggregate_type, aggregate_id) SELECT 'bad', n FROM generate_series(1, 2) n")
		e.Insert("a", 3, 10)
	})
	e.WantStates("parked ")
	e.WantEvents("a", "0")
	testkit.AwaitForgottenIDs(t, e.JS, "OUTBOX")

	repair, err := parking.Publishing(t.Context(), e.Operator(), "app")
	if err == nil {
		keys := testkit.Column[string](t, e.URL, "SELECT id::text FROM outbox WHERE aggregate_id = 'a' ORDER BY seq")
		err = repair.Next(t.Context(), parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: keys, Late: event.LateRepair})
	}
	if err != nil {
		t.Fatal(err)
	}
	e.Resolve(parking.Discard, e.RowsIn(parking.Parked)) // a later request is not held up
	if err := repair.Wait(t.Context(), nil); err != nil || len(repair.Refused) > 0 {
		t.Fatalf("refused: %v, error %v", repair.Refused, err)
	}

	var late []string
	for _, m := range inprocess.Stored(t, e.JS, "outbox.>") {
		late = append(late, m.Headers().Get(event.HeaderEventType)+" "+m.Headers().Get(event.HeaderLate))
	}
	if got := strings.Join(late, ", "); got != "0 initial, 3 initial" {
		t.Errorf("the stream has %s, want each row once, from the copy", got)
	}
}
