package event

import (
	"strconv"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Fill reads an event from a row into ev. The row must have the columns that were bound, with values as text. Fill
// copies what it needs, so the row's memory can be reused afterwards. It also reuses the memory of ev, and allocates
// nothing once that has grown. Position, CommittedAt, XID and Late are left to the caller.
//
// The error is a *PoisonError. Even then ev contains everything that could be read, so that the row can be parked with
// its aggregate.
func (b *Binding) Fill(ev *Event, row decoder.Tuple) error {
	ev.clear(b)
	if len(row) != b.width {
		return b.poison(ev, "", "column count differs from the table's")
	}
	ev.reserve(b.size(row))
	ev.ID = ev.keep(b.text(row, partID))
	ev.AggregateID = ev.keep(b.text(row, partAggregateID))
	ev.EventType = ev.keep(b.text(row, partEventType))
	ev.Version = ev.keep(b.text(row, partVersion))
	ev.Traceparent = ev.keep(b.text(row, partTraceparent))
	ev.Headers = ev.keep(b.text(row, partHeaders))
	if b.table.Kind == KindEvent && !b.table.Changes {
		ev.AggregateType = ev.keep(b.text(row, partAggregateType))
	} else {
		ev.RoutingKey = ev.keep(b.text(row, partRoutingKey))
		ev.PreviousKey = ev.keep(b.text(row, partPreviousKey))
		ev.PreviousPlace = ev.keep(b.text(row, partPreviousPlace))
		ev.SchemaVersion = ev.keep(b.text(row, partSchemaVersion))
	}
	// Every step runs even after a failure, because a row that is parked needs all that can be read of it.
	checkErr := b.check(ev, row)
	createdErr := b.fillCreatedAt(ev, row)
	payloadErr := b.fillPayload(ev, row)
	fieldsErr := b.fillFields(ev, row)
	err := firstError(checkErr, createdErr, payloadErr, fieldsErr)
	ev.fillTrace()
	b.fillKey(ev)
	return err
}

// fillKey sets ev.Key from ev.ID and ev.created, which must be filled. The key stays nil without an id, or if the binding cannot read its
// columns. For a change, the caller of Fill must have set Position and CommittedAt before.
func (b *Binding) fillKey(ev *Event) {
	if ev.ID == nil || b.keyless {
		return
	}
	start := len(ev.buf)
	if b.table.Changes && !ev.Position.IsZero() {
		// The id of a change is its position, which can recur after a restore. The time of the commit tells the two apart.
		ev.buf = AppendKey(ev.buf, ev.ID, ev.CommittedAt.UnixMicro())
	} else {
		ev.buf = b.appendKey(ev.buf, ev.ID, ev.created, &ev.scanned)
	}
	ev.Key = ev.buf[start:len(ev.buf):len(ev.buf)]
}

// AppendKey appends the key of a row of the table: see the function AppendKey. created is the row's created_at as text,
// or nil if it is NULL.
func (b *Binding) AppendKey(dst, id, created []byte) []byte {
	return b.appendKey(dst, id, created, new(timestamp))
}

func (b *Binding) appendKey(dst, id, created []byte, scanned *timestamp) []byte {
	if b.idOID == oidUUID {
		return AppendKey(dst, id, Undated)
	}
	at, _, ok := b.parseCreated(created, scanned) // without a zone it counts as UTC, because the server's TimeZone may change
	if !ok {
		return AppendKey(dst, id, Undated)
	}
	return AppendKey(dst, id, at.UnixMicro())
}

// parseCreated is timestamp.parse for the type of created_at.
func (b *Binding) parseCreated(text []byte, scanned *timestamp) (t time.Time, zoned, ok bool) {
	if b.createdOID != oidInt8 {
		return scanned.parse(text)
	}
	const year1, year10000 = -62135596800000, 253402300800000
	ms, err := strconv.ParseInt(string(text), 10, 64)
	return time.UnixMilli(ms).UTC(), true, err == nil && ms >= year1 && ms < year10000
}

func firstError(errs ...*PoisonError) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// check looks for required values that are NULL, and for values that were not sent as text.
func (b *Binding) check(ev *Event, row decoder.Tuple) *PoisonError {
	for p, i := range b.at {
		if i < 0 {
			continue
		}
		switch row[i].Kind {
		case decoder.ValueText:
		case decoder.ValueNull:
			if b.notNull[p] && part(p) == partAggregateID && b.table.Kind == KindEvent {
				return b.poison(ev, b.name[p], "must not be null: set a default in columns.aggregate_id")
			}
			if b.notNull[p] {
				return b.poison(ev, b.name[p], "must not be null")
			}
		case decoder.ValueUnchanged:
			return b.poison(ev, b.name[p], "the server did not send the value (unchanged TOAST)")
		default:
			return b.poison(ev, b.name[p], "the value is not text")
		}
	}
	return nil
}

// fillCreatedAt keeps the text of created_at, even an invalid one, and sets ev.CreatedAt. NULL and infinity leave that zero, and are no
// error. Table.Zone applies only here, and not to the key: see Binding.AppendKey.
func (b *Binding) fillCreatedAt(ev *Event, row decoder.Tuple) *PoisonError {
	ev.created = ev.keep(b.text(row, partCreatedAt))
	if ev.created == nil || isInfinite(ev.created) {
		return nil
	}
	at, zoned, ok := b.parseCreated(ev.created, &ev.scanned)
	if !ok && b.createdOID == oidInt8 {
		return b.poison(ev, b.name[partCreatedAt], "not a time in milliseconds since 1970")
	}
	if !ok {
		return b.poison(ev, b.name[partCreatedAt], "not an ISO timestamp")
	}
	if zone := b.table.Zone; !zoned && zone != nil {
		at = time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), at.Second(), at.Nanosecond(), zone)
	}
	ev.CreatedAt = at
	return nil
}

func (b *Binding) fillPayload(ev *Event, row decoder.Tuple) *PoisonError {
	i := b.at[partPayload]
	if i < 0 {
		return nil
	}
	ev.PayloadNull = row[i].Kind == decoder.ValueNull
	text := b.text(row, partPayload)
	if text == nil || b.payloadOID != oidBytea {
		ev.Payload = ev.keep(text)
		return nil
	}
	ev.Payload = ev.keepBytea(text)
	if ev.Payload == nil {
		return b.poison(ev, b.name[partPayload], "not a valid bytea")
	}
	return nil
}

// text returns the text of a part, or nil if it has none.
func (b *Binding) text(row decoder.Tuple, p part) []byte {
	if i := b.at[p]; i >= 0 && row[i].Kind == decoder.ValueText {
		return row[i].Data
	}
	return nil
}

// size estimates how many bytes of memory Fill needs for row. It leaves out what readers produce. Too small a result only costs an
// allocation.
func (b *Binding) size(row decoder.Tuple) int {
	n := 0
	for p := range parts {
		switch text := b.text(row, p); {
		case p == partID:
			// The id is kept twice: by itself, and in the key with a time.
			n += len(text) + len(text) + len("@-9223372036854775808")
			if len(text) > idleMemory { // growing would copy it several times
				n += 2 * countEscaped(text, '@', ';')
			}
		case p == partPayload && b.payloadOID == oidBytea:
			n += byteaLen(text)
		default:
			n += len(text)
		}
	}
	for i := range b.inputs {
		if at := b.inputs[i].at; at != b.at[partPayload] {
			n += len(row[at].Data)
		}
	}
	return n
}

func (b *Binding) poison(ev *Event, column, reason string) *PoisonError {
	return &PoisonError{Table: b.table.Name, Column: column, ID: ev.ShortID(), Reason: reason}
}
