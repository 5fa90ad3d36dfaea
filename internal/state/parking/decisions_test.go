package parking

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestWhichRequestsAreUnderstood(t *testing.T) {
	for name, c := range map[string]struct {
		request Request
		want    bool
	}{
		"a retry needs nothing more":             {Request{Action: Retry}, true},
		"an unknown action is of a newer format": {Request{Action: "move"}, false},
		"a copy needs a run":                     {Request{Action: Copy}, false},
		"a copy needs no box":                    {Request{Action: Copy, Run: "r"}, true},
		"a box has four sides":                   {Request{Action: Copy, Run: "r", Box: make([]float64, 4)}, true},
		"another box is of a newer format":       {Request{Action: Copy, Run: "r", Box: make([]float64, 6)}, false},
	} {
		if got := c.request.isUnderstood(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestWhichRowBlocksAnother(t *testing.T) {
	parked := &Row{Queue: 2, State: Parked, Table: "t", Aggregate: "a"}
	marker := &Row{Queue: 5, State: Waiting, Table: "t", Marker: true}
	for name, c := range map[string]struct {
		row  *Row
		want uint64
	}{
		"a later row of the aggregate waits":       {&Row{Queue: 3, State: Waiting, Table: "t", Aggregate: "a"}, 2},
		"a row does not wait for itself":           {parked, 0},
		"a discarded row does not wait":            {&Row{Queue: 3, State: Discarded, Table: "t", Aggregate: "a"}, 0},
		"another aggregate does not wait":          {&Row{Queue: 3, State: Waiting, Table: "t", Aggregate: "b"}, 0},
		"a marker waits for its whole table":       {marker, 2},
		"a row behind a marker waits as that does": {&Row{Queue: 6, State: Waiting, Table: "t", Aggregate: "b"}, 2},
		"another table does not wait for a marker": {&Row{Queue: 6, State: Waiting, Table: "u", Aggregate: "c"}, 0},
	} {
		if got := Blocker([]*Row{parked, marker}, c.row); got != c.want {
			t.Errorf("%s: got %d", name, got)
		}
	}
}

func TestRowKeepsItsPartsIfItsHeadersAloneAreTooLarge(t *testing.T) {
	r := Row{State: Parked, Parts: 3}
	var m event.Message
	parts := r.Fill(&m, func(key string) string { return key }, perEntry)
	if parts != nil || !slices.Contains(m.Headers, event.Header{Name: headerParts, Value: "3"}) {
		t.Errorf("%d new parts, and the headers %v", len(parts), m.Headers)
	}
}
