package inbox

import "strings"

// The markers of a table form an aggregate of their own. In memory a barrier orders them among the table's other events. So parked
// events get their ids in that order, and the statements compare those.

// markersOf returns the aggregate of the markers of the table that a message id names; "" if it names none.
func markersOf(id string) string {
	part := strings.SplitN(id, "/", 3)
	if len(part) < 3 {
		return ""
	}
	return storable(part[0] + "/" + part[1] + "/$all")
}

// markersSQL is markersOf for a parked event, whose aggregate and id may be hashes.
const markersSQL = `(split_part(headers->'Nats-Msg-Id'->>0, '/', 1) || '/' || split_part(headers->'Nats-Msg-Id'->>0, '/', 2) || '/$all')`

// barrier holds the events of a table that wait for a marker, and the markers that wait for earlier events.
type barrier struct {
	// open counts the table's events in lanes.
	open int
	// marker is set if the last of them is a marker.
	marker  bool
	waiting []*Event
}

// admit moves the waiting events of a table into their lanes, as far as its markers allow. The caller holds q.mu.
func (q *queue) admit(b *barrier) {
	for len(b.waiting) > 0 && b.lets(b.waiting[0]) {
		e := b.waiting[0]
		b.waiting[0] = nil
		b.waiting = b.waiting[1:]
		b.open++
		b.marker = e.Marker != ""
		if l := q.lanes[e.aggregate]; l != nil {
			l.events = append(l.events, e)
			continue
		}
		l := &lane{aggregate: e.aggregate, events: []*Event{e}}
		q.lanes[e.aggregate] = l
		q.ready <- l
	}
}

// lets reports whether the next event of the table may enter its lane. A marker is never there together with another event of its table.
func (b *barrier) lets(next *Event) bool {
	if b.open == 0 {
		return true
	}
	return !b.marker && next.Marker == ""
}
