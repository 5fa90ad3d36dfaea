package event

import "slices"

// want describes a part of an Event: the configuration key that names its column, and what is required of that column.
type want struct {
	part   part
	key    string
	column string
	must   need
	// refuses returns why a column of this type cannot be used, or "". If it is nil, every type can be used.
	refuses func(oid uint32) string
}

// need is how strictly a part is required.
type need uint8

const (
	// An optional part may be unmapped. If it is mapped, the table must have its column.
	optional need = iota
	// A detected part uses the column with the default name, but only if the table has it with a fitting type.
	detected
	// A mapped part must have a column, whose value may be NULL.
	mapped
	// A notNull part must have a column, and a row with NULL in it cannot be published.
	notNull
)

// wanted returns the parts of an outbox of kind k.
func wanted(k Kind, c Columns) []want {
	ws := []want{
		{partID, "id", c.ID, notNull, notText},
		{partEventType, "event_type", c.EventType, notNull, notText},
		{partCreatedAt, "created_at", c.CreatedAt, optional, notTimestamp},
		{partTraceparent, "traceparent", c.Traceparent, detected, notText},
		{partHeaders, "headers", c.Headers, detected, notJSONText},
	}
	if k == KindFeature {
		return append(ws,
			want{partAggregateID, "feature_id", c.FeatureID, notNull, notText},
			want{partVersion, "feature_version", c.FeatureVersion, notNull, notText},
			want{partRoutingKey, "routing_key", c.RoutingKey, optional, notText},
			want{partPreviousKey, "previous_routing_key", c.PreviousRoutingKey, detected, notText},
			want{partPreviousPlace, "previous_place", c.PreviousPlace, detected, notFloats},
			want{partSchemaVersion, "schema_version", c.SchemaVersion, optional, notText},
		)
	}
	return append(ws,
		want{partAggregateType, "aggregate_type", c.AggregateType, notNull, notText},
		want{partAggregateID, "aggregate_id", c.AggregateID, notNull, notText},
		want{partVersion, "version", c.Version, detected, notText},
		want{partPayload, "payload", c.Payload, mapped, nil},
	)
}

// wantedOfChanges returns the parts of a table with Changes.
func wantedOfChanges(c Columns) []want {
	return []want{
		{partID, "id", c.ID, notNull, nil},
		{partEventType, "event_type", c.EventType, notNull, nil},
		{partAggregateID, "aggregate_id", c.AggregateID, notNull, nil},
		{partPayload, "payload", c.Payload, mapped, nil},
	}
}

// IsDetected reports whether the column that a configuration key such as "headers" names is optional, and is found by its
// default name.
func IsDetected(k Kind, key string) bool {
	return slices.ContainsFunc(wanted(k, Columns{}), func(w want) bool { return w.key == key && w.must == detected })
}

// IsOptional reports whether the column that a configuration key such as "headers" names may be left unmapped.
func IsOptional(k Kind, key string) bool {
	return slices.ContainsFunc(wanted(k, Columns{}), func(w want) bool { return w.key == key && w.must <= detected })
}

// find returns the index of the wanted column in cols. It returns -1 without an error for a part that may be unmapped and is, and for a
// detected column that is absent or has another type. It also returns -1 with every error.
func (w want) find(t *Table, cols []Column) (int, error) {
	if w.column == "" {
		if w.must <= detected {
			return -1, nil
		}
		return -1, w.missing(t, "no column for "+w.key+": set columns."+w.key)
	}
	i := index(cols, w.column)
	why := ""
	if i >= 0 && w.refuses != nil {
		why = w.refuses(cols[i].TypeOID)
	}
	switch {
	case w.must == detected && (i < 0 || why != ""):
		return -1, nil
	case w.must == detected && w.part == partHeaders && !isJSON(cols[i].TypeOID):
		// A text column that happens to be called headers may hold anything.
		return -1, nil
	case i < 0 && slices.Contains(t.Optional, w.key):
		return -1, w.missing(t, `missing: add it, or set another name, or "" if the table never had it, in columns.`+w.key)
	case i < 0:
		return -1, w.missing(t, "missing: add it, or set another name in columns."+w.key)
	case why != "":
		return -1, &SchemaError{Table: t.Name, Column: w.column, Reason: why + " as " + w.key}
	}
	return i, nil
}

func (w want) missing(t *Table, reason string) error {
	return &SchemaError{Table: t.Name, Column: w.column, Reason: reason, MissingPart: w.key}
}
