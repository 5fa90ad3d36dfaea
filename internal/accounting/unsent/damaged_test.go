package unsent_test

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A replay compares no catalog, so nothing else notices the damage. The rows of an added outbox would count as sent.
func TestNoBoundaryIsRecordedAfterADamagedCatalog(t *testing.T) {
	r := unsent.Recorder{Source: &source.Source{}, Checkpoint: &publish.Checkpoint{Catalog: []byte(`{}`)}, Replay: true}
	if err := r.RecordBoundaries(t.Context(), slotlock.None, source.Described{}); !errors.As(err, new(*publish.CheckpointError)) {
		t.Errorf("got %v", err)
	}
}
