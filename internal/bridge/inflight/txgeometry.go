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
func (g *TxGeometry) Change(out []Item, at features.Columns, m *decoder.Message) []Item {
	before := g.changes.Size()
	v := g.changes.Add(at, m)
	g.budget.Add(g.changes.Size() - before)
	if v == nil {
		return out
	}
	rows := g.awaited[v.Key()]
	if rows == nil {
		return out
	}
	delete(g.awaited, v.Key())
	for _, r := range rows {
		r.Geometry = v
		r.Awaits = ""
		g.held += g.budget.Grow(r)
	}
	return g.limitWaiting(g.release(out))
}

// Add appends a row to out, unless it has to wait for a change or behind a row that does.
func (g *TxGeometry) Add(out []Item, r *Row) []Item {
	g.find(r)
	if len(g.waiting) == 0 && r.Awaits == "" {
		return g.pass(out, r)
	}
	g.budget.Grow(r)
	g.waiting = append(g.waiting, Item{Row: r})
	g.held += r.Pub.Size
	return g.limitWaiting(out)
}

// find sets the row's geometry, or what it awaits.
func (g *TxGeometry) find(r *Row) {
	if !r.FollowsFeature() || r.Event.Version == nil {
		return
	}
	r.Geometry, r.Awaits = g.changes.Find(r.Outbox.FeatureTable, r.Event.AggregateID, r.Event.Version)
	if r.Awaits != "" {
		r.Slim()
		g.awaited[r.Awaits] = append(g.awaited[r.Awaits], r)
	}
}

// pass appends a row to out. A row that is Done was only read for the rows behind it, and ends here. Rows must pass in their order, because
// each one's geometry becomes the previous one of its feature.
func (g *TxGeometry) pass(out []Item, r *Row) []Item {
	if r.FollowsFeature() {
		r.Previous = g.changes.RecordEvent(r.Outbox.Table, r.Outbox.FeatureTable, r.Event.AggregateID, r.Geometry)
	}
	if r.Pub.Done {
		g.budget.Add(-r.Pub.Size)
		return out
	}
	g.budget.Grow(r)
	return append(out, Item{Row: r})
}

// release appends waiting rows to out, up to the first that still awaits a change.
func (g *TxGeometry) release(out []Item) []Item {
	n := 0
	for n < len(g.waiting) && g.waiting[n].Row.Awaits == "" {
		g.held -= g.waiting[n].Row.Pub.Size
		out = g.pass(out, g.waiting[n].Row)
		n++
	}
	clear(g.waiting[:n])
	if n == len(g.waiting) {
		g.waiting = g.waiting[:0]
	} else {
		g.waiting = g.waiting[n:]
	}
	return out
}

// limitWaiting releases the first rows, to be looked up, while too much is waiting.
func (g *TxGeometry) limitWaiting(out []Item) []Item {
	for g.held > g.limit {
		out = g.releaseFirst(out)
	}
	return out
}

// releaseFirst stops waiting for the first row's feature: its geometry will be looked up. g.waiting must not be empty. Its first row always
// awaits a change, and is also the first in g.awaited for that change.
func (g *TxGeometry) releaseFirst(out []Item) []Item {
	r := g.waiting[0].Row
	if rest := g.awaited[r.Awaits][1:]; len(rest) > 0 {
		g.awaited[r.Awaits] = rest
	} else {
		delete(g.awaited, r.Awaits)
	}
	r.Awaits = ""
	return g.release(out)
}

// End appends all waiting rows to out, and forgets the changes.
func (g *TxGeometry) End(out []Item) []Item {
	for len(g.waiting) > 0 {
		out = g.releaseFirst(out)
	}
	g.budget.Add(-g.changes.Size())
	g.changes.Reset()
	return out
}

// Missed handles a change of a feature that was too large to read. Any feature may have changed, so earlier geometries of the
// transaction are not used any more.
func (g *TxGeometry) Missed(out []Item) []Item {
	out = g.End(out)
	g.changes.Missed()
	return out
}
