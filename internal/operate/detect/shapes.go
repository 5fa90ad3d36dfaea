package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// asEvent recognizes an outbox that carries its payload, by the names that need no configuration or by common ones.
// It returns nil if the table is none.
func asEvent(t *table) *Find {
	f := &Find{Table: t.Name, Kind: "event", Columns: eventColumns(t)}
	recognized := event.Table{Name: t.Name, Kind: event.KindEvent}
	if _, err := recognized.BindColumns(t.bindable()); err == nil && f.Columns.Version == event.DefaultColumns(event.KindEvent).Version {
		f.Default = true
		return f
	}
	named := event.Table{Name: t.Name, Kind: event.KindEvent, Columns: f.Columns}
	if _, err := named.BindColumns(t.bindable()); err != nil {
		return nil
	}
	return f
}

// eventColumns guesses the columns of an outbox that carries its payload. Optional ones keep their default names, which a table may
// lack.
func eventColumns(t *table) event.Columns {
	c := event.DefaultColumns(event.KindEvent)
	c.ID = t.first("id", "event_id", "message_id", "uuid")
	c.AggregateType = t.first("aggregate_type", "aggregatetype", "aggregate", "entity_type", "stream_type")
	c.AggregateID = t.first("aggregate_id", "aggregateid", "entity_id", "stream_id")
	c.EventType = t.first("event_type", "eventtype", "type", "event_name", "event")
	c.Payload = t.first("payload", "data", "body", "event_data")
	c.CreatedAt = t.first("created_at", "occurred_at", "inserted_at", "createdat", "occurred_on")
	if version := t.column("version"); t.column(c.Version) == nil && version != nil && version.isInteger() {
		c.Version = version.Name
	}
	return c
}

// asFeature recognizes an outbox that refers to rows of a table with a geometry, by id and version. It returns nil if the table
// is none.
func asFeature(t *table, all []*table) *Find {
	for _, id := range t.columns {
		stem, ok := strings.CutSuffix(id.Name, "_id")
		if !ok || id.Unique {
			continue
		}
		c := featureColumns(t, id.Name, stem)
		named := event.Table{Name: t.Name, Kind: event.KindFeature, Columns: c}
		if _, err := named.BindColumns(t.bindable()); err != nil {
			continue
		}
		if features := featuresFor(t, id, stem, all); features != nil {
			return &Find{Table: t.Name, Kind: "feature", Columns: c, Default: c == usual(t), Feature: *features}
		}
	}
	return nil
}

// featureColumns guesses the columns of an outbox that refers to features by the column id. Optional ones keep their default names,
// which a table may lack.
func featureColumns(t *table, id, stem string) event.Columns {
	c := event.DefaultColumns(event.KindFeature)
	c.ID, c.FeatureID, c.FeatureVersion = t.first("id", "event_id", "seq"), id, versionOf(t, stem)
	c.EventType = t.first("event_type", "type", "action", "operation")
	c.RoutingKey = t.first("routing_key", "h3", "h3_cell", "cell")
	c.SchemaVersion = t.first("schema_version")
	c.CreatedAt = t.first("created_at", "occurred_at", "inserted_at")
	return c
}

// holdsEvents reports whether the table's name suggests that it holds events.
func (t *table) holdsEvents() bool {
	return strings.Contains(t.Name, "outbox") || strings.Contains(t.Name, "event")
}

// versionOf returns the column with the feature's version. A column that is only called version may be that of the row itself,
// unless the table holds events.
func versionOf(t *table, stem string) string {
	if t.holdsEvents() {
		return t.first(stem+"_version", "version")
	}
	return t.first(stem + "_version")
}

// usual returns the default columns of a feature outbox if the table has them, and otherwise none.
func usual(t *table) event.Columns {
	c := event.DefaultColumns(event.KindFeature)
	for _, name := range []string{c.RoutingKey, c.SchemaVersion, c.CreatedAt} {
		if t.column(name) == nil {
			return event.Columns{}
		}
	}
	return c
}

// featuresFor returns the features table that an outbox's column refers to: by its foreign key, else by capture triggers, else
// by its name, else the only candidate.
func featuresFor(t *table, id *column, stem string, all []*table) *config.Feature {
	var fit []*config.Feature
	var captured *config.Feature
	for _, other := range all {
		f := spatial(other, id)
		if other == t || f == nil {
			continue
		}
		if id.RefersTo == other.Name {
			return f
		}
		if other.capturedTo == t.Name && (captured == nil || other.HasRows) {
			captured = f
		}
		fit = append(fit, f)
	}
	named := slices.IndexFunc(fit, func(f *config.Feature) bool { return isPlural(f.Table, stem) })
	switch {
	case captured != nil:
		return captured
	case named >= 0:
		return fit[named]
	case len(fit) == 1:
		return fit[0]
	}
	return nil
}

// isPlural reports whether a table is named after one of its rows, such as parcels after parcel.
func isPlural(table, stem string) bool {
	_, name, _ := strings.Cut(table, ".")
	return name == stem || name == stem+"s" || name == stem+"es" || strings.HasSuffix(stem, "y") && name == strings.TrimSuffix(stem, "y")+"ies"
}

// spatial returns how a table's rows are looked up by ids of a column's type; nil if they cannot be.
func spatial(t *table, id *column) *config.Feature {
	f := lookUp(t, id)
	if f.Geometry == "" || f.ID == nil || f.Version == "" {
		return nil
	}
	return &f
}

// lookUp is spatial, but leaves empty what was not recognized.
func lookUp(t *table, id *column) config.Feature {
	f := config.Feature{Table: t.Name, Version: t.first(t.capturedVersion, "version", "feature_version", "revision", "row_version")}
	for _, c := range t.columns {
		switch {
		case c.Spatial && f.Geometry == "":
			f.Geometry = c.Name
		case c.Unique && f.ID == nil && (c.TypeOID == id.TypeOID || c.isInteger() && id.isInteger()):
			f.ID = []string{c.Name}
		}
	}
	if id.Array && f.ID == nil {
		f.ID = t.key()
	}
	return f
}
