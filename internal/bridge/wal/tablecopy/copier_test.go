package tablecopy

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestFullCopyDropsKeysOfAnEarlierShape(t *testing.T) {
	keys := [][]string{{"1", "2"}}
	s := changes.State{Wanted: "the key has changed", Copy: changes.CopyState{Queued: keys, KeyRun: changes.Run{ID: "k", Keys: keys}}}
	if begin(&s); s.Copy.Run.ID == "" || s.Copy.Queued != nil || s.Copy.KeyRun.ID != "" {
		t.Errorf("%+v, want only a full copy", s.Copy)
	}
}
