package unsent

import (
	"reflect"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestWhenACountIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		edit    func(*counted, *outboxsql.Activity)
		repeats bool
	}{
		"a large table is unchanged": {func(*counted, *outboxsql.Activity) {}, false},
		"a row was updated":          {func(_ *counted, now *outboxsql.Activity) { now.Updates++ }, true},
		"the statistics were reset":  {func(_ *counted, now *outboxsql.Activity) { now.Updates = 0 }, true},
		"the table is small":         {func(_ *counted, now *outboxsql.Activity) { now.Bytes = 1 }, true},
		"the boundary is another":    {func(last *counted, _ *outboxsql.Activity) { last.boundary.Missing.IDs = []string{"1"} }, true},
		"rows were found":            {func(last *counted, _ *outboxsql.Activity) { last.found = deleted("t", records.Lost{Rows: 1}) }, true},
		"an hour has passed":         {func(last *counted, _ *outboxsql.Activity) { last.at = last.at.Add(-time.Hour) }, true},
	} {
		last := counted{at: time.Now().Add(-time.Minute), took: time.Millisecond, access: indexed, updates: 7}
		now := outboxsql.Activity{Bytes: 2 * outboxsql.SmallTable, Updates: 7}
		c.edit(&last, &now)
		if repeats := !last.isReusable(outboxsql.Boundary{}, now); repeats != c.repeats {
			t.Errorf("%s: the count is repeated: %t", name, repeats)
		}
	}
}

func TestPartitionsThatAnotherProcessHasRecordedStay(t *testing.T) {
	change := withParts(outboxsql.Boundary{}, map[uint32]outboxsql.Attached{1: {Token: "ours"}})
	for _, stored := range []outboxsql.Boundary{{Of: outboxsql.Identity{Table: 2}}, {Parts: map[uint32]outboxsql.Attached{1: {Unsent: true}}}} {
		if got := change(stored); !reflect.DeepEqual(got, stored) {
			t.Errorf("%+v has become %+v", stored, got)
		}
	}
}
