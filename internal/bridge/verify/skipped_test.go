package verify_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// TestSelection in package missing shows that a recovery leaves out the rows of that proof.
func TestSkippedRowsCountAsNeverSentUntilARepairPublishesThem(t *testing.T) {
	t.Parallel()
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	e.Config.Slot.Snapshot = "skip"
	e.Insert("a", 1, 10)
	e.StartStreaming(t)
	e.Insert("a", 2, 10)
	e.WantEvents("a", "2")

	v, err := verify.New(e.Config, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	hasProof := func() bool {
		b, err := records.Of(v.Source, e.Operator()).StoredBoundary(t.Context(), v.Source.Outboxes[0])
		if err != nil {
			t.Fatal(err)
		}
		return b.NeverSentBelow != 0
	}
	if !hasProof() {
		t.Error("the first start has recorded no proof")
	}

	o := verify.RepairOptions{Late: event.LateRepair}
	o.Window.All, o.Timeout = true, testkit.Patience(time.Minute)
	repaired, err := v.Repair(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer repaired.Close()
	if got := e.Events("a"); got != "2 1" || hasProof() {
		t.Errorf("the stream has %s; the proof stays: %t", got, hasProof())
	}
}
