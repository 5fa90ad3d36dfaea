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

func TestHowLongACountWaitsForTheNext(t *testing.T) {
	for name, c := range map[string]struct {
		last  counted
		waits time.Duration
	}{
		"a slow count":           {counted{access: indexed, took: 2 * time.Second}, 200 * time.Second},
		"a scan":                 {counted{access: scan}, scanPause},
		"a scan of a huge table": {counted{access: unindexed, bytes: 3600 * scanRate}, time.Hour},
	} {
		for ago, want := range map[time.Duration]bool{c.waits / 2: true, c.waits: false} {
			c.last.at = time.Now().Add(-ago)
			if got := c.last.isThrottled(); got != want {
				t.Errorf("%s, %v ago: throttled: %t", name, ago, got)
			}
		}
	}
}

func TestWhichPartitionsNeedAnotherLook(t *testing.T) {
	attached := []outboxsql.Attachment{{OID: 1, Token: "now"}}
	for part, want := range map[outboxsql.Attached]struct{ look, unsent bool }{
		{Token: "now"}:                              {false, false},
		{Token: "earlier"}:                          {true, false},
		{Token: "now", PassedOver: true}:            {true, false},
		{Token: "now", StaleUntil: 1}:               {true, false},
		{Token: "now", Unsent: true}:                {true, true},
		{Token: "now", Unsent: true, StaleUntil: 1}: {true, false}, // it may get more unsent rows, so it cannot be settled yet
	} {
		b := outboxsql.Boundary{Parts: map[uint32]outboxsql.Attached{1: part}}
		if look, unsent := !listsAllAsSent(b, attached), hasUnsentPart(b); look != want.look || unsent != want.unsent {
			t.Errorf("%+v needs a look: %t, and can be settled: %t", part, look, unsent)
		}
	}
}

func TestWhenTheRowsOfALargeTableNeedAScan(t *testing.T) {
	for name, c := range map[string]struct {
		boundary outboxsql.Boundary
		want     access
	}{
		"all ids are listed":           {outboxsql.Boundary{AddedOutbox: outboxsql.RowSet{IDs: []string{"1"}}}, direct},
		"many rows were added":         {outboxsql.Boundary{AddedOutbox: outboxsql.RowSet{XID: 1}}, scan},
		"a partition has brought rows": {outboxsql.Boundary{Parts: map[uint32]outboxsql.Attached{1: {Unsent: true}}}, scan},
		"only a filter withholds rows": {outboxsql.Boundary{Withheld: outboxsql.RowSet{XID: 1}}, scan},
	} {
		got, err := new(Counter).chooseAccess(t.Context(), nil, &outboxsql.Table{}, c.boundary, 2*outboxsql.SmallTable)
		if got != c.want || err != nil {
			t.Errorf("%s: the access is %d (%v), want %d", name, got, err, c.want)
		}
	}
}
