package accept

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

func TestARefusedStartAfterARestoreDoesNotOutdateAPlan(t *testing.T) {
	read, _ := agreeing()
	a := &Acceptance{oldCheckpoint: read}
	for name, c := range map[string]struct {
		change func(*publish.Checkpoint)
		holds  bool
	}{
		"the time has stood still": {func(*publish.Checkpoint) {}, true},
		"a later write":            {func(cp *publish.Checkpoint) { cp.WrittenAt = cp.WrittenAt.Add(time.Second) }, false},
		"a row was stored":         {func(cp *publish.Checkpoint) { cp.Position.Commit++ }, false},
		"more may be confirmed":    {func(cp *publish.Checkpoint) { cp.Confirmable++ }, false},
		"a table has changed":      {func(cp *publish.Checkpoint) { cp.Tables = []byte(`{"publication":"other"}`) }, false},
	} {
		present := *read
		present.WrittenAt = read.WrittenAt.Add(5 * time.Microsecond)
		if c.change(&present); a.holdsFor(&present) != c.holds {
			t.Errorf("%s: the plan holds: %t", name, !c.holds)
		}
	}
}
