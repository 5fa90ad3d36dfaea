package history

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/publish"
)

func TestADamagedPartOfACheckpointIsNotTakenForAnAbsentOne(t *testing.T) {
	damaged := &publish.Checkpoint{Catalog: []byte(`{}`), Tables: []byte(`[]`)}
	for cp, want := range map[*publish.Checkpoint]bool{nil: false, {}: false, damaged: true} {
		catalog, catalogErr := CatalogOf(cp)
		_, ledgerErr := LedgerOf(cp)
		if catalog != nil || errors.As(catalogErr, new(*publish.CheckpointError)) != want || errors.As(ledgerErr, new(*publish.CheckpointError)) != want {
			t.Errorf("%+v: got %v, and the errors %v and %v", cp, catalog, catalogErr, ledgerErr)
		}
	}
}
