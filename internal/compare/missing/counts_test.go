package missing

import (
	"reflect"
	"slices"
	"testing"
)

func TestEveryCountIsAddedUp(t *testing.T) {
	faults := []string{"Missing", "Extra", "Duplicated", "OutOfOrder"}
	unjudged := []string{"Older", "Unpublished", "NotDue", "DoneBefore", "Excluded", "WithoutID"}

	for _, field := range reflect.VisibleFields(reflect.TypeFor[Counts]()) {
		if field.Type.Kind() != reflect.Int64 {
			continue
		}
		var one, sum Counts
		reflect.ValueOf(&one).Elem().FieldByName(field.Name).SetInt(1)
		sum.Add(&one)
		found := Found{Tables: []Counts{{}, one, one, {}}}

		if sum != one || found.Clean() == slices.Contains(faults, field.Name) || (one.NotCompared() == 1) != slices.Contains(unjudged, field.Name) {
			t.Errorf("%s: the sum is %+v; clean: %t; not compared: %d", field.Name, sum, found.Clean(), one.NotCompared())
		}
		if found.Missing() != 2*one.Missing || found.LeftOut() != 2*one.LeftOut || found.NotExamined() != 2*one.NotExamined {
			t.Errorf("%s: %d missing, %d left out, %d not examined", field.Name, found.Missing(), found.LeftOut(), found.NotExamined())
		}
	}
}

func TestABoundaryIsSettledOnlyIfItsRowsAreFound(t *testing.T) {
	for _, c := range []struct {
		listed  origin
		lacking Counts
		want    bool
	}{
		{sent, Counts{}, false},
		{unsent, Counts{}, true},
		{unsent, Counts{Unsent: 1}, false},
		{unproven, Counts{}, true},
		{unproven, Counts{Unproven: 1}, false},
	} {
		found := Found{Tables: []Counts{{}, c.lacking}, sides: []*side{{}, {}}}
		found.sides[1].listed[c.listed] = true
		if found.Settles(1) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
