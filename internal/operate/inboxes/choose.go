package inboxes

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
)

// Choose returns the events that some names stand for, or without names all failed ones. A name is a number from the list, a message id, or
// the id of an outbox row, with or without "schema.table:". A bare number is a row's id only if the list lacks that number, and never if
// strict is set: a repeated command could otherwise hit another event. A name stands for a waiting event only if it fits no failed one.
func Choose(failed, waiting []Event, names []string, strict bool) ([]Event, error) {
	if len(names) == 0 {
		return failed, nil
	}

	chosen := map[int64]bool{}
	for _, name := range names {
		id, err := chooseOne(failed, waiting, name, strict)
		if err != nil {
			return nil, err
		}
		chosen[id] = true
	}

	var events []Event
	for _, e := range slices.Concat(failed, waiting) {
		if chosen[e.ID] {
			events = append(events, e)
			delete(chosen, e.ID) // An event that has just failed is in both lists.
		}
	}
	return events, nil
}

// chooseOne returns the number of the one event that a name stands for. Its error is worded to follow "consumer NAME has".
func chooseOne(failed, waiting []Event, name string, strict bool) (int64, error) {
	// This ignores strict. Otherwise one number could show a failed event, and discard a waiting one.
	fitsFailed := len(named(failed, name, false)) > 0
	candidates, state := waiting, "waiting"
	if fitsFailed {
		candidates, state = failed, "failed"
	}

	switch ids := named(candidates, name, strict); {
	case len(ids) == 1:
		return ids[0], nil
	case len(ids) > 1:
		return 0, fmt.Errorf("%d %s events with the id %q", len(ids), state, name)
	case fitsFailed:
		return 0, fmt.Errorf("no failed event %q by number, but one whose row has that id", name)
	}
	return 0, fmt.Errorf("no failed event %q, and no such event is the next of its aggregate", name)
}

// named returns the numbers of the events that a name fits, by the rules of Choose.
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
