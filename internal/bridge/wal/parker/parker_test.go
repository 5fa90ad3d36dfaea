package parker_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestNoEventOvertakesAParkedRowOfItsAggregate(t *testing.T) {
	t.Parallel()
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	b := e.StartStreaming(t)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000) // too large
	e.Insert("a", 3, 10)
	e.Insert("b", 1, 10)
	e.Insert("a", 4, 2000)
	e.Insert("a", 5, 10)
	e.Insert("b", 2, 10)
	e.WantEvents("b", "1 2")
	e.WantEvents("a", "1")
	e.WantStates("parked 2, waiting 3, parked 4, waiting 5")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}

	e.SetMaxMsgSize(10_000)
	b = e.StartStreaming(t)
	e.Insert("a", 6, 10)
	e.WantStates("parked 2, waiting 3, parked 4, waiting 5, waiting 6")
	if refused := e.RequestAndWait(parking.Retry, "4"); !strings.Contains(refused, "it waits behind parked row") {
		t.Errorf("refused: %v", refused)
	}
	if refused := e.RequestAndWait(parking.Retry, "2"); refused != "" {
		t.Errorf("refused: %v", refused)
	}
	e.WantEvents("a", "1 2* 3*")
	e.WantStates("parked 4, waiting 5, waiting 6")
	e.RequestAndWait(parking.Discard, "4")
	e.WantEvents("a", "1 2* 3* 5* 6*")
	e.WantStates("discarded 4")
	e.Insert("a", 7, 10)
	e.WantEvents("a", "1 2* 3* 5* 6* 7")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
