package event

import "math/bits"

const (
	leastMemory = 512
	idleMemory  = 64 << 10 // an Event that holds more releases it when the next row is small
)

// Size returns how many bytes of memory ev holds for its row.
func (ev *Event) Size() int { return cap(ev.buf) }

// clear resets ev to an event of b's table without values. It keeps the fields that Fill leaves to its caller.
func (ev *Event) clear(b *Binding) {
	clear(ev.inputs)
	clear(ev.values)
	*ev = Event{
		Table:       b.table,
		Position:    ev.Position,
		CommittedAt: ev.CommittedAt,
		XID:         ev.XID,
		Late:        ev.Late,
		ContentType: b.ContentType(),
		from:        b,
		buf:         ev.buf[:0],
		inputs:      ev.inputs[:0],
		values:      ev.values[:0],
	}
	if b.table.Kind == KindFeature || b.table.Changes {
		ev.AggregateType = b.collection
	}
}

// reserve makes room for n bytes. It releases the memory of a much larger previous row. It is called after clear, because it does not keep
// the buffer's content.
func (ev *Event) reserve(n int) {
	if c := cap(ev.buf); c >= max(n, leastMemory) && (c <= idleMemory || c/4 <= n) {
		return
	}
	room := max(n, leastMemory)
	if room <= idleMemory {
		room = 1 << bits.Len(uint(room-1)) // powers of two, so that after a few steps rows of every usual size fit
	}
	ev.buf = make([]byte, 0, room)
}

// keepBytea is keep for the bytes that text represents. It returns nil if text is not a bytea.
func (ev *Event) keepBytea(text []byte) []byte {
	start := len(ev.buf)
	buf, ok := appendBytea(ev.buf, text)
	if !ok {
		return nil
	}
	ev.buf = buf
	return buf[start:len(buf):len(buf)]
}

// keep appends a copy of v to ev's memory, and returns the copy. It returns nil for nil. If reserve has left too little room, the memory
// grows, and earlier copies stay valid.
func (ev *Event) keep(v []byte) []byte {
	if v == nil {
		return nil
	}
	start := len(ev.buf)
	ev.buf = append(ev.buf, v...)
	return ev.buf[start:len(ev.buf):len(ev.buf)]
}
