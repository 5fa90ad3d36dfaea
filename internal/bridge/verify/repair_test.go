package verify

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

func TestARepairClosesAGapOnlyIfItHasCoveredIt(t *testing.T) {
	at := time.Unix(100, 0)
	lost, owed := missing.Gap{Why: missing.SlotLost, Since: at}, missing.Gap{Why: missing.NotCompared}
	for name, c := range map[string]struct {
		gap    missing.Gap
		window missing.Window
		left   missing.Counts
		closes bool
	}{
		"all rows are stored":           {gap: lost, closes: true},
		"a row is missing":              {gap: lost, window: missing.Window{All: true}, left: missing.Counts{Missing: 1}},
		"a row is in doubt":             {gap: lost, left: missing.Counts{LeftOut: 1}},
		"it is before the chosen start": {gap: lost, window: missing.Window{Since: at}, left: missing.Counts{LeftOut: 1}, closes: true},
		"up to a time":                  {gap: lost, window: missing.Window{Until: at}},
		"up to an id":                   {gap: lost, window: missing.Window{FromID: "1", ToID: "2"}},
		"one table":                     {gap: lost, window: missing.Window{Table: "t"}},
		"one aggregate":                 {gap: lost, window: missing.Window{Aggregate: "order/1"}},
		"older rows are compared":       {gap: owed, window: missing.Window{All: true}, closes: true},
		"they are skipped by time":      {gap: owed, window: missing.Window{Since: at}},
		"they are skipped by id":        {gap: owed, window: missing.Window{FromID: "1"}},
	} {
		v := Verifier{gap: &records.OpenGap{Gap: c.gap}}
		if got := v.endsGap(c.window, &missing.Found{Tables: []missing.Counts{{}, c.left, {}}}); got != c.closes {
			t.Errorf("%s: the gap is closed: %t", name, got)
		}
	}
}
