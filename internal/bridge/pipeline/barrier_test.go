package pipeline_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/pipeline"
)

// The test is outside the package, because parker imports it.
func TestMarkersAreBarriersInRandomHistories(t *testing.T) { pipeline.RunBarrierModel(t, parker.New) }
