package event

import "strings"

// RunMark precedes the name of the run that deliberately redelivers a row, in its message id.
//
// Deprecated: Use [AppendMsgID] and [ParseMsgID].
const RunMark = runTag

// AppendRun appends the end of the message id of a row that a run redelivers, nothing if run is "".
//
// Deprecated: Pass run to [AppendMsgID].
func AppendRun(dst []byte, run string) []byte {
	if run == "" {
		return dst
	}
	return append(append(dst, runTag...), run...)
}

// IsLeft reports whether a message says that a feature has left a place. id is the value of its HeaderID.
//
// Deprecated: Use [ParseMsgID] and MsgID.Left.
func IsLeft(msgID, id string) bool {
	// In format 1 the ';' of an outbox id is not encoded, so the id itself may end with LeftMark.
	return strings.HasSuffix(msgID, LeftMark) && !strings.HasSuffix(msgID, "/"+id)
}

// SplitMsgID returns the decoded parts of a message id. id is the row's key (see AppendKey), with the tags that follow it.
//
// Deprecated: Use [ParseMsgID], and [KeyID] for the outbox id.
func SplitMsgID(s string) (source, table, id string, ok bool) {
	parsed, ok := ParseMsgID(s)
	if ok {
		id, ok = DecodeHeaderValue(strings.SplitN(s, "/", 3)[2])
	}
	if !ok {
		return "", "", "", false
	}
	return parsed.Source, parsed.Table, id, true
}

// Before returns the highest position that is before p.
//
// Deprecated: Use [Position.Compare] with p itself.
func (p Position) Before() Position {
	if p.Index == 0 {
		p.Commit--
	}
	p.Index--
	return p
}

// HeaderUnannounced is "1" in the message of a change that has no outbox row.
//
// Deprecated: The bridge publishes only outbox rows. "tidegate migrate capture" writes one for every change.
const HeaderUnannounced = "Tidegate-Unannounced"

// unannounced is set in the Index of a change that has no outbox row.
const unannounced = 1 << 31

// Unannounced returns the position of the nth change without an outbox row. It is after all rows of p's transaction.
//
// Deprecated: See [HeaderUnannounced].
func (p Position) Unannounced(n uint32) Position {
	p.Index = unannounced | n
	return p
}

// IsUnannounced reports whether p is the position of a change without an outbox row. It is also true for an outbox row that the bridge has
// renumbered because the tables' publication was dropped. Only the change has its position as its id.
//
// Deprecated: See [HeaderUnannounced].
func (p Position) IsUnannounced() bool { return p.Index >= unannounced }

// Unannounced returns the binding for changes without an outbox row. t must be of kind feature.
//
// Deprecated: See [HeaderUnannounced].
func (t *Table) Unannounced() *Binding {
	// Like a uuid, a position is a key by itself.
	b := &Binding{table: t, collection: []byte(t.Collection), createdOID: oidTimestamptz, idOID: oidUUID}
	for p := range b.at {
		b.at[p] = -1
	}
	for i, of := range []struct {
		part part
		Column
	}{
		{partID, Column{"id", oidText}},
		{partAggregateID, Column{"feature_id", oidText}},
		{partEventType, Column{"event_type", oidText}},
		{partVersion, Column{"feature_version", oidText}},
		{partCreatedAt, Column{"created_at", oidTimestamptz}},
		{partPreviousKey, Column{"previous_routing_key", oidText}},
	} {
		b.at[of.part] = i
		b.name[of.part] = of.Name
		b.notNull[of.part] = of.part != partVersion && of.part != partPreviousKey
		b.columns = append(b.columns, of.Column)
	}
	b.width = len(b.columns)
	return b
}

// FillUnannounced makes ev the event of a change without an outbox row. b must be from Table.Unannounced, and ev must have the
// Position and CommittedAt of the change. The position is also the event's id. version is nil if it is not known.
//
// Deprecated: See [HeaderUnannounced].
func (b *Binding) FillUnannounced(ev *Event, feature, eventType, version []byte) {
	ev.clear(b)
	ev.reserve(PositionLen + len(feature) + len(eventType) + len(version))
	ev.buf = ev.Position.AppendText(ev.buf)
	ev.ID = ev.buf[:PositionLen:PositionLen]
	ev.AggregateID = ev.keep(feature)
	ev.EventType = ev.keep(eventType)
	ev.Version = ev.keep(version)
	ev.CreatedAt = ev.CommittedAt
	ev.created = ev.CreatedAt.UTC().AppendFormat(nil, "2006-01-02 15:04:05.999999-07")
	b.fillKey(ev)
}
