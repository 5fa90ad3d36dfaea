package pipeline

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestHorizonNeverPassesUnfinishedTransactions(t *testing.T) {
	s := &Session{}
	for i, step := range []struct {
		phase       string
		seen        history.Horizon
		confirmable decoder.LSN
		want        uint64
	}{
		{PhaseReplay, history.Horizon{XID: 10, LSN: 100}, 100, 0}, // the rows of the gap are not stored yet
		{"", history.Horizon{XID: 10, LSN: 100}, 99, 0},
		{"", history.Horizon{XID: 20, LSN: 200}, 100, 10}, // a bridge that is always behind still advances
		{"", history.Horizon{XID: 30, LSN: 300}, 199, 10},
		{"", history.Horizon{XID: 40, LSN: 400}, 399, 20},
		{"", history.Horizon{XID: 50, LSN: 500}, 500, 50},
		{"", history.Horizon{XID: 15, LSN: 600}, 600, 15}, // data files were restored
	} {
		point := &publish.Checkpoint{Phase: step.phase, Confirmable: step.confirmable}
		if got := s.advanceHorizon(point, &drift.Catalog{Horizon: step.seen}); got.XID != step.want {
			t.Errorf("step %d: horizon %d, want %d", i, got.XID, step.want)
		}
	}
}
