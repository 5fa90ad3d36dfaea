package inflight

import (
	"github.com/tidegate-cdc/tidegate/internal/process/prefetch"
)

// A loop calls one of these functions in each step, with the rows that are left. A row's struct must be in the cache before its buffers
// can be found. So each call prefetches the struct of the row four steps ahead (far), and the buffers of the row two steps ahead (near).
const near, far = 2, 4

// ahead prefetches the far row, and returns the near one or nil.
func ahead(items []Item) *Row {
	if len(items) > far {
		prefetch.Value(items[far].Row)
	}
	if len(items) > near {
		return items[near].Row
	}
	return nil
}

// PrefetchEvents is for a loop that identifies rows.
func PrefetchEvents(items []Item) {
	if r := ahead(items); r != nil {
		r.prefetchNames()
		prefetch.Slice(r.Pub.Aggregate[:cap(r.Pub.Aggregate)])
	}
}

// prefetchNames prefetches the short values of the event, which lie before and after its payload.
func (r *Row) prefetchNames() {
	prefetch.Slice(r.Event.ID)
	prefetch.Slice(r.Event.EventType)
	prefetch.Slice(r.Event.Key)
}

// prefetchBuffers is for the loop that fills messages.
func prefetchBuffers(rows []*Row) {
	if len(rows) > far {
		prefetch.Value(rows[far])
	}
	if len(rows) <= near {
		return
	}
	r := rows[near]
	m := &r.Pub.Msg
	prefetch.Slice(r.Event.ID)
	prefetch.Slice(m.Headers[:cap(m.Headers)])
	prefetch.Slice(m.Body[:cap(m.Body)])
	prefetch.Value(r.geo)
	if g := rows[1].geo; g != nil {
		prefetch.Slice(g.feature.JSON)
	}
}

// PrefetchMessages is for a loop that sends rows.
func PrefetchMessages(items []Item) {
	if r := ahead(items); r != nil {
		prefetch.Slice(r.Pub.Aggregate)
		prefetch.Message(&r.Pub.Msg)
	}
}

// prefetchFree prefetches the rows that Get returns next. Their old events show where the new ones will be written.
func (p *Pool) prefetchFree() {
	if n := len(p.free); n >= 2 {
		prefetch.Value(p.free[n-2])
		p.free[n-1].prefetchNames()
		prefetch.Slice(p.free[n-1].Event.Payload)
	}
}
