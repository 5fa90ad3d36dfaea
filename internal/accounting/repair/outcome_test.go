package repair

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

func TestARepairRecordsOnlyWhatItHasShown(t *testing.T) {
	at := time.Unix(100, 0)
	lost := &records.OpenGap{Gap: missing.Gap{Why: missing.SlotLost, Since: at}}
	owed := &records.OpenGap{Gap: missing.Gap{Why: missing.NotCompared}}
	since, all, recovery := missing.Window{Since: at}, missing.Window{All: true}, missing.Window{Recovery: true}

	for name, c := range map[string]struct {
		outcome Outcome
		want    string
	}{
		"verify": {Outcome{Purpose: Verify, Open: lost}, ""},

		"repair: all rows are stored":           {Outcome{Purpose: Chosen, Open: lost}, "closes"},
		"repair: a row is missing":              {Outcome{Purpose: Chosen, Open: lost, Window: all, Missing: 1}, ""},
		"repair: a refused row is parked":       {Outcome{Purpose: Chosen, Open: lost, Refused: 1}, "closes"},
		"repair: a row is in doubt":             {Outcome{Purpose: Chosen, Open: lost, LeftOut: 1}, ""},
		"repair: it is before the chosen start": {Outcome{Purpose: Chosen, Open: lost, Window: since, LeftOut: 1}, "closes dismisses"},
		"repair: and no gap is open":            {Outcome{Purpose: Chosen, Window: since, LeftOut: 1}, "closes"},
		"repair: an outbox was not compared":    {Outcome{Purpose: Chosen, Open: lost, Partial: true}, ""},
		"repair: up to a time":                  {Outcome{Purpose: Chosen, Open: lost, Window: missing.Window{Until: at}}, ""},
		"repair: up to an id":                   {Outcome{Purpose: Chosen, Open: lost, Window: missing.Window{FromID: "1", ToID: "2"}}, ""},
		"repair: one table":                     {Outcome{Purpose: Chosen, Open: lost, Window: missing.Window{Table: "t"}}, ""},
		"repair: one aggregate":                 {Outcome{Purpose: Chosen, Open: lost, Window: missing.Window{Aggregate: "order/1"}}, ""},
		"repair: older rows are compared":       {Outcome{Purpose: Chosen, Open: owed, Window: all}, "closes"},
		"repair: they are skipped by time":      {Outcome{Purpose: Chosen, Open: owed, Window: since}, ""},
		"repair: they are skipped by id":        {Outcome{Purpose: Chosen, Open: owed, Window: missing.Window{FromID: "1"}}, ""},

		"replay: all rows were compared":          {Outcome{Purpose: Replay}, "closes"},
		"replay: older rows are not compared":     {Outcome{Purpose: Replay, Partial: true}, ""},
		"replay: an earlier gap is open":          {Outcome{Purpose: Replay, Open: lost}, ""},
		"replay: it continues another":            {Outcome{Purpose: Replay, Open: owed}, "closes"},
		"replay: but only from a time":            {Outcome{Purpose: Replay, Open: owed, Window: since}, ""},
		"replay: a row is left out":               {Outcome{Purpose: Replay, LeftOut: 1}, ""},
		"replay: it is before the chosen start":   {Outcome{Purpose: Replay, Window: since, LeftOut: 1}, "closes"},
		"replay: a start closes no earlier gap":   {Outcome{Purpose: Replay, Open: lost, Window: since}, ""},
		"replay: a recovery has yet to verify":    {Outcome{Purpose: Replay, Window: recovery}, ""},
		"replay: also if it selects all rows":     {Outcome{Purpose: Replay, Window: missing.Window{Recovery: true, All: true}}, ""},
		"end of a replay: all rows are stored":    {Outcome{Purpose: FinishReplay, Open: owed, LeftOut: 1}, "closes"},
		"end of a replay: an older row is absent": {Outcome{Purpose: FinishReplay, Open: owed, Missing: 1}, ""},

		"recovery: all rows are stored":       {Outcome{Purpose: Recover, Open: lost}, "closes unsent"},
		"recovery: a stream has removed one":  {Outcome{Purpose: Recover, Open: lost, Missing: 1}, "closes unsent"},
		"recovery: a refused row is parked":   {Outcome{Purpose: Recover, Open: lost, Refused: 1}, "closes unsent"},
		"recovery: a refused row is missing":  {Outcome{Purpose: Recover, Open: lost, Refused: 1, Missing: 1, Dismiss: true}, ""},
		"recovery: with --dismiss":            {Outcome{Purpose: RecoverUncounted, Dismiss: true}, "closes dismisses unsent unproven"},
		"recovery: with --all":                {Outcome{Purpose: Recover, Window: all}, "closes unsent unproven"},
		"check: the replay has covered all":   {Outcome{Purpose: CheckRecovery, Open: lost, Dismiss: true}, "closes dismisses unsent unproven"},
		"check: a row was requeued meanwhile": {Outcome{Purpose: CheckRecovery, Open: lost, Dismiss: true, Missing: 1}, "closes"},
	} {
		o := c.outcome
		var got []string
		for i, holds := range []bool{o.ClosesGap(), o.Dismisses(), o.ExcusesUnsent(), o.ExcusesUnproven()} {
			if holds {
				got = append(got, []string{"closes", "dismisses", "unsent", "unproven"}[i])
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
