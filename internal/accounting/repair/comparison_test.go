package repair

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestANewIncidentHidesNoOpenGap(t *testing.T) {
	open := missing.Gap{Why: missing.SlotAhead, Since: time.Unix(100, 0), Floor: 5}
	scope := Scope{Gap: &missing.Gap{Losses: map[string]missing.Loss{"S": {Whole: true}}}}
	cp := &publish.Checkpoint{CommittedAt: time.Unix(200, 0), Horizon: history.Horizon{XID: 9}.Encode()}

	c := NewComparison(&source.Source{Config: &config.Config{}}, Replay, scope, Facts{Checkpoint: cp, Open: &records.OpenGap{Gap: open}})
	if !c.Gap.Since.Equal(open.Since) || c.Gap.Floor != open.Floor || !c.Gap.Losses["S"].Whole {
		t.Errorf("the comparison has the gap %+v", *c.Gap)
	}
}

func TestAComparisonLeavesOutOnlyWhatItsPurposeAllows(t *testing.T) {
	type leftOut struct {
		olderRows, longBefore, olderMessages bool
		heldFrom                             uint64
	}
	since := missing.Window{Since: time.Unix(100, 0)}
	for name, c := range map[string]struct {
		snapshot string
		scope    Scope
		why      Purpose
		want     leftOut
	}{
		"verify":                             {},
		"skipped rows":                       {snapshot: "skip", want: leftOut{olderRows: true}},
		"a replay":                           {why: Replay, want: leftOut{olderRows: true, longBefore: true}},
		"the replay of a recovery":           {why: Replay, scope: Scope{Window: missing.Window{Recovery: true}}, want: leftOut{longBefore: true}},
		"the end of a replay":                {why: FinishReplay, want: leftOut{olderRows: true, longBefore: true}},
		"a recovery":                         {why: Recover},
		"verify since a time":                {scope: Scope{Window: since}, want: leftOut{olderMessages: true}},
		"a repair since a time":              {why: Chosen, scope: Scope{Window: since}},
		"a stopped bridge without a horizon": {scope: Scope{OnlyConfirmed: true}, want: leftOut{heldFrom: 1}},
	} {
		src := &source.Source{Config: &config.Config{}}
		src.Config.Slot.Snapshot = c.snapshot
		owed := &records.OpenGap{Gap: missing.Gap{Why: missing.NotCompared, Until: time.Unix(100, 0)}}
		made := NewComparison(src, c.why, c.scope, Facts{Checkpoint: &publish.Checkpoint{CommittedAt: time.Unix(200, 0)}, Open: owed})
		got := leftOut{made.FromFirstMessage, !made.NotBefore.IsZero(), !made.StoredSince.IsZero(), made.HeldFrom}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
