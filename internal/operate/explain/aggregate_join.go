package explain

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// outboxEvents joins an aggregate's rows, messages and parked rows of one outbox.
type outboxEvents struct {
	outbox  *source.Outbox
	as      missing.PublishedAs
	allRows bool     // the whole table was searched
	events  []*Event // the rows in the table's order, and then the others
	byID    map[string][]*Event
}

func (o *outboxEvents) add(e *Event) {
	o.events = append(o.events, e)
	o.byID[e.ID] = append(o.byID[e.ID], e)
}

// runOf returns the run as far as it tells events apart. Each snapshot of a published table is a new event of a row, under the same key.
// The run of an outbox is a redelivery, which repeats an event.
func (o *outboxEvents) runOf(run string) string {
	if o.outbox.Changes == nil {
		return ""
	}
	return run
}

// addWithoutRow adds an event whose row was not found.
func (o *outboxEvents) addWithoutRow(source, key, run, eventType string) *Event {
	table := o.outbox.Table.Name
	x := &Explanation{Table: table, ID: event.KeyID(key), Stream: o.outbox.StreamName, MsgID: string(event.AppendMsgID(nil, source, table, []byte(key), o.runOf(run)))}
	e := &Event{Explanation: x, Type: eventType, RowUnknown: !o.allRows}
	o.add(e)
	return e
}

// find returns the event that has a key and a run or, failing that, the row that has had the key. Ids can be reused, so the id alone does not tell.
// had reports whether a row had that key earlier. The result is nil if no event fits.
func (o *outboxEvents) find(key, run string, had func(*event.Event) bool) *Event {
	same := o.byID[event.KeyID(key)]
	for _, e := range same {
		if id, _ := event.ParseMsgID(e.MsgID); id.Key == key && id.Run == o.runOf(run) {
			return e
		}
	}
	for _, e := range same {
		if e.InTable && had(&e.row.event) {
			return e
		}
	}
	return nil
}

// addMessages attaches messages to their events, also those of replays. A message that fits no event becomes one of its own. So does one that is
// marked as reusing an id, if the event has a message already. The left message before an event's first message becomes its StoredLeft.
func (o *outboxEvents) addMessages(source string, messages []*publish.Message) {
	others := map[string]*publish.Message{} // by id; the left messages are among them
	for _, m := range messages {
		id, ok := missing.RowMessageID(m, source, o.outbox.Table.Name)
		if !ok {
			others[event.OwnMsgID(m.MsgID())] = m
			continue
		}
		e := o.find(id.Key, id.Run, func(row *event.Event) bool { return o.as.IsOf(m, id.Key, row) })
		another := e != nil && id.Reused && len(e.Copies) > 0
		if e == nil || another {
			eventType, _ := event.DecodeHeaderValue(m.Header.Get(event.HeaderEventType))
			e = o.addWithoutRow(source, id.Key, id.Run, eventType)
		}
		if len(e.Copies) == 0 {
			e.StoredLeft = others[leftID(m)]
			delete(others, leftID(m)) // a later event may reuse the id
		}
		e.Copies = append(e.Copies, m)
	}
}

// addParked attaches each parked row to its event. Such a row may exist nowhere else. It then becomes an event of its own, if it is of the aggregate
// typ/id. rows are those of the whole source. Of several for one event, an unresolved one wins.
func (o *outboxEvents) addParked(rows []*parking.Row, typ, id string) {
	table := o.outbox.Table.Name
	aggregate := parking.AggregateOf(event.AggregateKey(nil, table, []byte(typ), []byte(id)))
	for _, r := range rows {
		if r.Table != table || r.State == parking.Released {
			continue
		}
		undated := r.State.Unresolved() && r.Key == string(event.AppendKey(nil, []byte(event.KeyID(r.Key)), event.Undated))
		e := o.find(r.Key, r.Run, func(row *event.Event) bool { return undated || o.as.MayHaveHad(string(row.Key), r.Key) })
		named := r.AggregateType == typ && r.AggregateID == id
		if e == nil && !named && r.Aggregate != aggregate {
			continue
		}
		if e == nil || r.Key == "" {
			e = o.addWithoutRow(r.Source, r.Key, r.Run, r.EventType)
		}
		if e.Parked == nil || r.State.Unresolved() {
			e.Parked = r
		}
	}
}

// inOrder returns the events in the order of the stream. One that is still to be published comes last, and any other without a message
// follows the row before it. An event with neither row nor message comes from addParked, so it has Parked, and is placed by the time of its
// parking. The states must be set.
func (o *outboxEvents) inOrder() []*Event {
	type place struct{ seq, queue uint64 }
	places := map[*Event]place{}
	lastStored := -1 // index of the last row with a message
	for i, e := range o.events {
		if e.InTable && len(e.Copies) > 0 {
			lastStored = i
		}
	}

	var previous uint64
	for i, e := range o.events {
		switch {
		case len(e.Copies) > 0:
			previous = e.Copies[0].Seq
			places[e] = place{previous, 0}
		case e.Parked != nil && e.Parked.State.Unresolved():
			places[e] = place{math.MaxUint64, e.Parked.Queue}
		case e.State == StateWaiting:
			places[e] = place{math.MaxUint64, math.MaxUint64}
		case !e.InTable:
			places[e] = place{o.storedBefore(e.Parked.ParkedAt), 1}
		case i > lastStored: // messages of deleted rows may come before it
			previous = max(previous, o.storedBefore(e.CreatedAt))
			places[e] = place{previous, 1}
		default:
			places[e] = place{previous, 1}
		}
	}

	return slices.SortedStableFunc(slices.Values(o.events), func(a, b *Event) int {
		return cmp.Or(cmp.Compare(places[a].seq, places[b].seq), cmp.Compare(places[a].queue, places[b].queue))
	})
}

// storedBefore returns the stream sequence of the last event that was stored before a time, or 0.
func (o *outboxEvents) storedBefore(at time.Time) (seq uint64) {
	for _, e := range o.events {
		if len(e.Copies) > 0 && e.Copies[0].At.Before(at) {
			seq = max(seq, e.Copies[0].Seq)
		}
	}
	return seq
}
