package inflight

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
)

// TxGeometry finds each event's geometry among the feature changes of its own transaction. If the change comes after the event,
// the event's row and all rows behind it wait for it. Geometries are looked up for rows that have found none by the commit, and
// for rows that would need too much memory to wait.
type TxGeometry struct {
	budget  *Budget
	changes features.Changes
	// limit is how many bytes the waiting rows may hold.
	limit int64
	// held is how many they hold.
	held int64
	// waiting holds a row that awaits a change, and all rows behind it.
	waiting []Item
	// awaited holds the rows that await a change, in their order, by the key of the feature's version.
	awaited map[string][]*Row
}

// NewTxGeometry limits the changes and the waiting rows to shares of the budget, which counts both. Together they never fill it.
// Otherwise reading would pause, and the rest of the transaction that the rows wait for would never arrive.
func NewTxGeometry(b *Budget) TxGeometry {
	return TxGeometry{budget: b, changes: features.NewChanges(b.Limit / 8), limit: b.Limit / 4, awaited: map[string][]*Row{}}
}

// Change takes a change of a feature, and appends to out the rows that waited only for it.
func (x *TxGeometry) Change(out []Item, at features.Columns, m *decoder.Message) []Item {
	before := x.changes.Size()
	v := x.changes.Add(at, m)
	x.budget.Add(x.changes.Size() - before)
	if v == nil {
		return out
	}
	rows := x.awaited[v.Key()]
	if rows == nil {
		return out
	}
	delete(x.awaited, v.Key())
	for _, r := range rows {
		r.Geometry = v
		r.Awaits = ""
		x.held += x.budget.Grow(r)
	}
	return x.limitWaiting(x.release(out))
}

// Add appends a row to out, unless it has to wait for a change or behind a row that does.
func (x *TxGeometry) Add(out []Item, r *Row) []Item {
	x.find(r)
	if len(x.waiting) == 0 && r.Awaits == "" {
		return x.pass(out, r)
	}
	x.budget.Grow(r)
	x.waiting = append(x.waiting, Item{Row: r})
	x.held += r.Pub.Size
	return x.limitWaiting(out)
}

// find sets the row's geometry, or what it awaits.
func (x *TxGeometry) find(r *Row) {
	if !r.FollowsFeature() || r.Event.Version == nil {
		return
	}
	r.Geometry, r.Awaits = x.changes.Find(r.Outbox.FeatureTable, r.Event.AggregateID, r.Event.Version)
	if r.Awaits != "" {
		r.Slim()
		x.awaited[r.Awaits] = append(x.awaited[r.Awaits], r)
	}
}

// pass appends a row to out. A row that is Done was only read for the rows behind it, and ends here. Rows must pass in their order, because
// each one's geometry becomes the previous one of its feature.
func (x *TxGeometry) pass(out []Item, r *Row) []Item {
	if r.FollowsFeature() {
		r.Previous = x.changes.RecordEvent(r.Outbox.Table, r.Outbox.FeatureTable, r.Event.AggregateID, r.Geometry)
	}
	if r.Pub.Done {
		x.budget.Add(-r.Pub.Size)
		return out
	}
	x.budget.Grow(r)
	return append(out, Item{Row: r})
}

// release appends waiting rows to out, up to the first that still awaits a change.
func (x *TxGeometry) release(out []Item) []Item {
	n := 0
	for n < len(x.waiting) && x.waiting[n].Row.Awaits == "" {
		x.held -= x.waiting[n].Row.Pub.Size
		out = x.pass(out, x.waiting[n].Row)
		n++
	}
	clear(x.waiting[:n])
	if n == len(x.waiting) {
		x.waiting = x.waiting[:0]
	} else {
		x.waiting = x.waiting[n:]
	}
	return out
}

// limitWaiting releases the first rows, to be looked up, while too much is waiting.
func (x *TxGeometry) limitWaiting(out []Item) []Item {
	for x.held > x.limit {
		out = x.releaseFirst(out)
	}
	return out
}

// releaseFirst stops waiting for the first row's feature: its geometry will be looked up. x.waiting must not be empty. Its first row always
// awaits a change, and is also the first in x.awaited for that change.
func (x *TxGeometry) releaseFirst(out []Item) []Item {
	r := x.waiting[0].Row
	if rest := x.awaited[r.Awaits][1:]; len(rest) > 0 {
		x.awaited[r.Awaits] = rest
	} else {
		delete(x.awaited, r.Awaits)
	}
	r.Awaits = ""
	return x.release(out)
}

// End appends all waiting rows to out, and forgets the changes.
func (x *TxGeometry) End(out []Item) []Item {
	for len(x.waiting) > 0 {
		out = x.releaseFirst(out)
	}
	x.budget.Add(-x.changes.Size())
	x.changes.Reset()
	return out
}

// Missed handles a change of a feature that was too large to read. Any feature may have changed, so earlier geometries of the
// transaction are not used any more.
func (x *TxGeometry) Missed(out []Item) []Item {
	out = x.End(out)
	x.changes.Missed()
	return out
}
