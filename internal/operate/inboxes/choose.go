package inboxes

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
)

// Choose returns the events that some names stand for, or without names all. A name is a number from the list, a message id, or the id of
// an outbox row, with or without "schema.table:". A bare number is a row's id only if the list lacks that number, and never if strict is
// set: a repeated command could otherwise hit another event.
func Choose(all []Event, names []string, strict bool) ([]Event, error) {
	if len(names) == 0 {
		return all, nil
	}
	var chosen []int64
	for _, name := range names {
		ids := named(all, name, strict)
		if len(ids) == 0 {
			return nil, fmt.Errorf("no failed event %q", name)
		}
		if len(ids) > 1 {
			return nil, fmt.Errorf("%d failed events with the id %q", len(ids), name)
		}
		chosen = append(chosen, ids[0])
	}
	return slices.DeleteFunc(slices.Clone(all), func(e Event) bool { return !slices.Contains(chosen, e.ID) }), nil
}

func named(all []Event, name string, strict bool) (ids []int64) {
	if number, err := strconv.ParseInt(name, 10, 64); err == nil {
		if slices.Contains(idsOf(all), number) {
			return []int64{number}
		}
		if strict {
			return nil
		}
	}
	for _, e := range all {
		names := []string{e.Event}
		if id, ok := event.ParseMsgID(e.Event); ok {
			row := event.KeyID(id.Key)
			names = append(names, row, id.Table+":"+row)
		}
		if slices.Contains(names, name) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}
