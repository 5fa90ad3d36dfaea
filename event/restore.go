package event

import (
	"encoding/hex"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Row returns copies of the mapped columns and their values, from which Fill can restore ev. They include a previous
// key that the caller has set, even if the table has no column for it. Row is for rows that are stored outside memory,
// such as parked rows.
func (ev *Event) Row() ([]Column, decoder.Tuple) {
	var (
		columns []Column
		values  decoder.Tuple
	)
	add := func(name string, oid uint32, text []byte) {
		if index(columns, name) >= 0 { // one column may provide two parts
			return
		}
		value := decoder.Value{Kind: decoder.ValueNull}
		if text != nil {
			value = decoder.Value{Kind: decoder.ValueText, Data: append([]byte{}, text...)}
		}
		columns = append(columns, Column{Name: name, TypeOID: oid})
		values = append(values, value)
	}

	b := ev.from
	for n, v := range ev.inputs {
		in := b.inputs[n]
		add(in.Name, in.TypeOID, textOf(in.TypeOID, v.data))
	}

	for p, i := range b.at {
		storesPreviousKey := part(p) == partPreviousKey && ev.PreviousKey != nil && b.name[p] != ""
		if i < 0 && !storesPreviousKey {
			continue
		}
		oid, text := ev.part(part(p))
		if i >= 0 && (!b.isPlain() || i == b.at[partCreatedAt]) {
			oid = b.columns[i].TypeOID
		}
		add(b.name[p], oid, text)
	}
	return columns, values
}

// part returns a type that the part's column may have, and the part as text; nil means NULL.
func (ev *Event) part(p part) (oid uint32, text []byte) {
	switch p {
	case partID:
		return ev.from.idOID, ev.ID
	case partAggregateType:
		return oidText, ev.AggregateType
	case partAggregateID:
		if !ev.from.isPlain() {
			return oidText, ev.aggregate
		}
		return oidText, ev.AggregateID
	case partEventType:
		return oidText, ev.EventType
	case partVersion:
		return oidText, ev.Version
	case partPayload:
		return ev.from.payloadOID, textOf(ev.from.payloadOID, ev.Payload)
	case partCreatedAt:
		return ev.from.createdOID, ev.created
	case partHeaders:
		return oidJSON, ev.Headers
	case partTraceparent:
		if ev.properties != nil {
			return oidText, ev.properties
		}
		return oidText, ev.Traceparent
	case partRoutingKey:
		return oidText, ev.RoutingKey
	case partPreviousKey:
		return oidText, ev.PreviousKey
	case partPreviousPlace:
		return oidFloat8Array, ev.PreviousPlace
	case partSchemaVersion:
		return oidText, ev.SchemaVersion
	}
	return 0, nil
}

// textOf returns a column's value as PostgreSQL sends it. Only a bytea is kept in another form.
func textOf(oid uint32, value []byte) []byte {
	if oid != oidBytea || value == nil {
		return value
	}
	return hex.AppendEncode([]byte(hexPrefix), value)
}
