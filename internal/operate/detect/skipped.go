package detect

import (
	"reflect"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Skipped is a table whose name suggests that it holds events, but whose columns were not all recognized.
type Skipped struct {
	Find          // what was recognized; the rest is unknownColumn
	Reason string // which columns were not recognized
}

// unknownColumn is the placeholder for a column that has to be named by hand.
const unknownColumn = "COLUMN"

// skip drafts the configuration of a table that was not recognized as an outbox, with the reason.
func skip(t *table, all []*table) Skipped {
	s := Skipped{Find: Find{Table: t.Name, Kind: "event", Columns: eventColumns(t)}}
	id, features := refersTo(t, all)
	if id != nil {
		s.Kind, s.Columns, s.Feature = "feature", featureColumns(t, id.Name, strings.TrimSuffix(id.Name, "_id")), lookUp(features, id)
	}
	unmapped := s.unmapped(t)
	var missing []string
	need := func(column *string, key string) {
		if *column == "" {
			*column, missing = unknownColumn, append(missing, key)
		}
	}
	need(&s.Columns.ID, "columns.id")
	need(&s.Columns.EventType, "columns.event_type")
	if id != nil {
		need(&s.Columns.FeatureVersion, "columns.feature_version")
		need(&s.Feature.Version, "feature.version of "+features.Name)
		if s.Feature.ID == nil {
			s.Feature.ID, missing = []string{unknownColumn}, append(missing, "feature.id of "+features.Name)
		}
	} else {
		need(&s.Columns.AggregateType, "columns.aggregate_type")
		need(&s.Columns.AggregateID, "columns.aggregate_id")
		need(&s.Columns.Payload, "columns.payload")
	}
	s.Reason = "no column was recognized as " + strings.Join(missing, ", ")
	if _, err := (&event.Table{Name: t.Name, Kind: config.Outbox{Kind: s.Kind}.EventKind(), Columns: s.Columns}).BindColumns(t.bindable()); err != nil && missing == nil {
		s.Reason = err.Error()
	}
	if len(unmapped) > 0 {
		s.Reason += "; not recognized: " + strings.Join(unmapped, ", ")
	}
	s.note("Skipped: " + s.Reason + ". To publish it, replace " + unknownColumn + " and remove the # signs.")
	return s
}

// unmapped returns the table's columns that were not recognized.
func (f *Find) unmapped(t *table) (names []string) {
	mapped := map[string]bool{}
	for _, column := range reflect.ValueOf(f.Columns).Fields() {
		mapped[column.String()] = true
	}
	for _, c := range t.columns {
		if !mapped[c.Name] {
			names = append(names, c.Name)
		}
	}
	return names
}

// refersTo returns the column that refers to a table with a geometry, by foreign key or by name, and that table.
func refersTo(t *table, all []*table) (id *column, features *table) {
	for _, id := range t.columns {
		stem, ok := strings.CutSuffix(id.Name, "_id")
		if !ok || id.Unique {
			continue
		}
		for _, other := range all {
			if other != t && lookUp(other, id).Geometry != "" && (id.RefersTo == other.Name || isPlural(other.Name, stem)) {
				return id, other
			}
		}
	}
	return nil, nil
}
