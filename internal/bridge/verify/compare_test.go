package verify

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestTheEndOfAReplayTakesNoOtherGapForItsOwn(t *testing.T) {
	open := missing.Gap{Why: missing.SlotAhead, Since: time.Unix(100, 0), Floor: 5}
	v := verifying{Verifier: &Verifier{gap: &records.OpenGap{Gap: open}}, why: step{Purpose: repair.FinishReplay}}
	if err := v.checkGap(); err == nil || errors.Is(err, errClosed) {
		t.Errorf("got %v", err)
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
