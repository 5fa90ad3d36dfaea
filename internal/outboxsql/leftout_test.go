package outboxsql

import (
	"strings"
	"testing"
)

func TestStoppedFilterIsToldFromSharedTable(t *testing.T) {
	t.Parallel()
	// A letter is a row's value, the newest first. The filter selects s.
	for values, stopped := range map[string]bool{
		"": false, "sooo": false, "ns": false, "oooosos": false,
		"n": true, "nnns": true, "onononsos": true, strings.Repeat("o", longRun) + "so": true,
	} {
		var rows []filtered
		for _, v := range values {
			rows = append(rows, filtered{selected: v == 's', values: string(v)})
		}
		got := leftOutOf(rows)
		if got.Stopped != stopped || got.Rows != len(values)-strings.Count(values, "s") {
			t.Errorf("%q: got %+v, want stopped: %v", values, got, stopped)
		}
	}
}
