package verify

import (
	"errors"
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
	v := verifying{Verifier: &Verifier{gap: &records.OpenGap{Gap: open}}}
	v.o.Gap = &missing.Gap{Losses: map[string]missing.Loss{"S": {Whole: true}}}
	cp := &publish.Checkpoint{CommittedAt: time.Unix(200, 0), Horizon: history.Horizon{XID: 9}.Encode()}

	c := missing.Comparison{Gap: v.gapToCompare(cp)}
	must(t, narrowToReplay(t.Context(), cp, &c))
	if !c.Gap.Since.Equal(open.Since) || c.Gap.Floor != open.Floor || !c.Gap.Losses["S"].Whole {
		t.Errorf("the comparison has the gap %+v", *c.Gap)
	}
	if _, err := v.compareOlder(t.Context(), c); err == nil || errors.Is(err, errClosed) {
		t.Errorf("the end of a replay takes the gap for its own: %v", err)
	}
}

func TestAComparisonLeavesOutOnlyWhatItsPurposeAllows(t *testing.T) {
	type leftOut struct {
		olderRows, olderMessages bool
		heldFrom                 uint64
	}
	since := missing.Window{Since: time.Unix(100, 0)}
	for name, c := range map[string]struct {
		snapshot string
		options  Options
		why      purpose
		want     leftOut
	}{
		"verify":                             {},
		"skipped rows":                       {snapshot: "skip", want: leftOut{olderRows: true}},
		"a replay":                           {why: purpose{forReplay: true}, want: leftOut{olderRows: true}},
		"verify since a time":                {options: Options{Window: since}, want: leftOut{olderMessages: true}},
		"a repair since a time":              {options: Options{Window: since, Memory: &missing.Memory{}}},
		"a stopped bridge without a horizon": {options: Options{OnlyConfirmed: true}, want: leftOut{heldFrom: 1}},
	} {
		v := verifying{Verifier: &Verifier{Source: &source.Source{Config: &config.Config{}}}, o: c.options, why: c.why}
		v.Source.Config.Slot.Snapshot = c.snapshot
		made := v.newComparison(nil, 0, &publish.Checkpoint{})
		got := leftOut{made.FromFirstMessage, !made.StoredSince.IsZero(), made.HeldFrom}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAnAbsentStreamIsLostIfTheCheckpointNamesIt(t *testing.T) {
	v := verifying{Verifier: &Verifier{Source: &source.Source{Config: &config.Config{}}}}
	cp := &publish.Checkpoint{Streams: map[string]publish.Mark{"marked": {}}, Subjects: map[string][]string{"routed": {"a"}}}
	for stream, unused := range map[string]bool{"marked": false, "routed": false, "new": true} {
		if err := v.explainAbsent(t.Context(), cp, &publish.LostError{Stream: stream}); errors.As(err, new(*UnusedStreamError)) != unused {
			t.Errorf("%s: %v", stream, err)
		}
	}
}
