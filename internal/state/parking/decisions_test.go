package parking

import (
	"errors"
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

func TestWhichRowAReferenceNames(t *testing.T) {
	rows := []*Row{
		{Queue: 1, Table: "t", ID: "7", State: Discarded, Name: "first"},
		{Queue: 2, Table: "t", ID: "7", State: Waiting, Revision: 9},
		{Queue: 3, Table: "u", ID: "7", State: Discarded},
		{Queue: 4, Table: "u", ID: "8", State: Parked},
		{Queue: 5, Table: "u", ID: "8", State: Waiting},
	}
	for ref, want := range map[string]*Row{"first": rows[0], "2": rows[1], "t:7": rows[1], "u:7": rows[2], "7": nil, "9": nil, "t:8": nil, "u:8": nil} {
		got, err := Find(rows, ref)
		if got != want || errors.Is(err, ErrAmbiguous) != (ref == "u:8") {
			t.Errorf("%s: got %+v, error %v", ref, got, err)
		}
	}
}

func TestOnlyANewMappingLeavesARowAsItWasSeen(t *testing.T) {
	remapped, rewritten := Row{Revision: 7, Remapped: 5}, Row{Revision: 7}
	for seen, want := range map[uint64]bool{4: false, 5: true, 6: true, 7: true, 8: false} {
		ref := Ref{Revision: seen}
		if remapped.IsAsSeen(ref) != want || rewritten.IsAsSeen(ref) != (seen == 7) {
			t.Errorf("seen at %d: got %v and %v", seen, remapped.IsAsSeen(ref), rewritten.IsAsSeen(ref))
		}
	}
}

func TestRecordsDoNotShareAKey(t *testing.T) {
	var keys []string
	for _, source := range []string{"a", "b"} {
		keys = append(keys, PolledKey(source), ConsumersKey(source), MappedKey(source), GapKey(source), OwnerKey(source), ContestKey(source), PublishingKey(source))
		keys = append(keys, settledRecord(source).Key, AnswerKey(source, 1), AnswerKey(source, 2))
		for _, name := range []string{"t", "u"} {
			keys = append(keys, PollKey(source, name, 0), PollKey(source, name, 1), partOf(source, name, 0), partOf(source, name, 1))
			for _, keyOf := range []func(string, string) string{StreamRecordKey, MappingKey, TakeoverKey, BoundaryKey, VerifiedKey, IDsKey, BucketKey} {
				keys = append(keys, keyOf(source, name))
			}
		}
	}
	for i, key := range keys {
		if slices.Contains(keys[:i], key) {
			t.Errorf("two records have the key %s", key)
		}
	}
}
