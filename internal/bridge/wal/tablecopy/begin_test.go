package tablecopy

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestWhichRunBegins(t *testing.T) {
	running := changes.Run{ID: "running"}
	keys := [][]string{{"1"}}
	for name, tc := range map[string]struct {
		wanted       string
		was          changes.CopyState
		full, ofKeys bool
	}{
		"none begins without a reason":             {},
		"a wanted copy replaces the one under way": {wanted: "added", was: changes.CopyState{Run: running}, full: true},
		"a wanted copy includes the queued keys":   {wanted: "added", was: changes.CopyState{Queued: keys}, full: true},
		"an overflow copies the whole table":       {was: changes.CopyState{Overflow: true}, full: true},
		"an overflow waits for the copy under way": {was: changes.CopyState{Overflow: true, Run: running}},
		"keys do not wait for a full copy":         {was: changes.CopyState{Queued: keys, Run: running}, ofKeys: true},
		"keys wait for earlier keys":               {was: changes.CopyState{Queued: keys, KeyRun: running}},
	} {
		s := changes.State{Wanted: tc.wanted, Copy: tc.was}
		begun := begin(&s)
		full := s.Copy.Run.ID != tc.was.Run.ID
		ofKeys := s.Copy.KeyRun.ID != tc.was.KeyRun.ID
		if full != tc.full || ofKeys != tc.ofKeys || begun != (full || ofKeys) {
			t.Errorf("%s: got %t and %+v", name, begun, s.Copy)
		}
	}
}
