package history

import (
	"encoding/json"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// CatalogOf returns the last verified state of tables and publication in a checkpoint. It is nil if cp is nil, or if nothing was verified
// yet. The error is a *publish.CheckpointError.
func CatalogOf(cp *publish.Checkpoint) (*slot.Catalog, error) {
	if cp == nil || cp.Catalog == nil {
		return nil, nil
	}
	var c slot.Catalog
	if err := json.Unmarshal(cp.Catalog, &c); err != nil {
		return nil, &publish.CheckpointError{Source: cp.Source, Err: err}
	}
	return &c, nil
}

// LedgerOf returns the state of the published tables in a checkpoint. It is empty if cp is nil. The error is a *publish.CheckpointError.
func LedgerOf(cp *publish.Checkpoint) (changes.Ledger, error) {
	if cp == nil {
		return changes.Ledger{}, nil
	}
	l, err := changes.DecodeLedger(cp.Tables)
	if err != nil {
		return changes.Ledger{}, &publish.CheckpointError{Source: cp.Source, Err: err}
	}
	return l, nil
}
