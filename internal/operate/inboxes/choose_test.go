package inboxes

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/inbox"
)

func TestANameChoosesOneEventOrNone(t *testing.T) {
	t.Parallel()
	var all []Event
	for i, id := range []string{"app/public.a/2@17", "app/public.a/42@17", "app/public.a/x", "app/public.b/x"} {
		all = append(all, Event{Parked: inbox.Parked{ID: int64(i + 1), Event: id}})
	}
	for _, c := range []struct {
		name   string
		strict bool
		want   []int64
	}{
		{"2", false, []int64{2}},
		{"public.a:2", true, []int64{1}},
		{"42", false, []int64{2}},
		{"42", true, nil},
		{"x", false, nil},
		{"app/public.b/x", true, []int64{4}},
		{"", false, nil},
	} {
		got, err := Choose(all, nil, []string{c.name}, c.strict)
		if !slices.Equal(idsOf(got), c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%+v: %v, %v", c, idsOf(got), err)
		}
	}
}

func TestAWaitingEventTakesNoNameFromAFailedOne(t *testing.T) {
	row := func(number int64, id string) Event {
		return Event{Parked: inbox.Parked{ID: number, Event: "app/" + id}}
	}
	failed := []Event{row(1, "public.a/7"), row(2, "public.a/x")}
	waiting := []Event{row(2, "public.a/x"), row(7, "public.b/x"), row(8, "public.b/y")}

	for _, c := range []struct {
		name   string
		strict bool
		want   []int64
	}{
		{"7", false, []int64{1}},
		{"7", true, nil},
		{"x", true, []int64{2}},
		{"public.b:x", true, []int64{7}},
		{"8", true, []int64{8}},
		{"y", true, []int64{8}},
	} {
		got, err := Choose(failed, waiting, []string{c.name}, c.strict)
		if !slices.Equal(idsOf(got), c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%+v: got %v, %v", c, idsOf(got), err)
		}
	}
}
