package inflight

import (
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/buffers"
)

// otherMembers is room, in bytes, for what the body of a feature usually has beside geometries and properties. A longer body grows.
const otherMembers = 512

// borrowsBody reports whether the row holds the buffer of its body only until it is finished. The sizes of geometries differ too much
// for a row to keep it.
func (r *Row) borrowsBody() bool { return r.Outbox != nil && r.Outbox.Features != nil }

// borrowBody gives the row a buffer that fits its message. feature may be nil.
func (r *Row) borrowBody(feature *geometry.Feature) {
	if !r.borrowsBody() {
		return
	}
	size := otherMembers + len(r.Event.Payload) + len(r.geo.lookup.Properties)
	for f := feature; f != nil; f = f.Previous {
		size += len(f.JSON)
	}

	r.unshare()
	r.returnBody()
	r.Pub.Msg.Body = buffers.Get(size)
}

// returnBody lets other rows use the buffer of the body, which must be neither shared nor in flight.
func (r *Row) returnBody() {
	if r.borrowsBody() {
		buffers.Put(r.Pub.Msg.Body)
		r.Pub.Msg.Body = nil
	}
}
