package incident

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func TestJoiningAddsNoStepForASourceThatNeverRan(t *testing.T) {
	s := &State{Unused: true, Tables: []Table{{Name: "public.piers", Problem: "it is not in the publication"}}}
	if len(s.suspendedTables()) == 0 {
		t.Fatal("the table is not suspended")
	}
	if joined := Make(s).Joined(s, &units.Tables{}); len(joined.Happened)+len(joined.Steps) > 0 {
		t.Errorf("the plan is %+v", joined)
	}
}
