package detect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Skipped is a table that looks like an outbox, but was not taken.
type Skipped struct {
	Find   // what was recognized; the rest is unknownColumn
	Reason string
}

// unknownColumn is the placeholder for a column that has to be named by hand.
const unknownColumn = "COLUMN"

// notOutbox is a reason to skip a table.
const notOutbox = "nothing shows that its rows are meant to be published"

// skip drafts the configuration of a table that was not taken, with the reason.
func (g *guess) skip(all []*relation) Skipped {
	var missing []string
	known := []string{g.eventType.name(), g.aggregateType.name(), g.aggregateID.name(), g.created.name(), g.headers.name(), g.topic.name()}
	need := func(column, key string) string {
		if column == "" {
			missing = append(missing, key)
			return unknownColumn
		}
		known = append(known, column)
		return column
	}
	if id, features := refersTo(g.t, all); id != nil && len(g.Keys) == 0 {
		stem, _ := id.stem()
		c, f := featureColumns(g.t, id.Name, stem), lookUp(features, id)
		known = append(known, id.Name, c.RoutingKey, c.SchemaVersion)
		c.ID, c.EventType = need(c.ID, "columns.id"), need(c.EventType, "columns.event_type")
		c.FeatureVersion, f.Version = need(c.FeatureVersion, "columns.feature_version"), need(f.Version, "feature.version of "+features.Name)
		if f.ID == nil {
			f.ID = []string{need("", "feature.id of "+features.Name)}
		}
		g.setFeature(c, f)
	} else {
		g.propose("columns.id", need(g.id.name(), "columns.id"))
		if g.Keys["columns.payload"] == nil {
			g.Keys["columns.payload"] = need(g.payload.name(), "columns.payload")
		}
	}
	if missing == nil {
		return Skipped{g.Find, cmp.Or(g.reject, notOutbox) + " (--outbox " + shquote.Word(g.Table) + " takes it anyway)"}
	}
	s := Skipped{g.Find, "no column was recognized as " + strings.Join(missing, ", ")}
	s.hasUnknown = true
	var unknown []string
	for _, c := range g.t.columns {
		if !slices.Contains(known, c.Name) {
			unknown = append(unknown, c.Name)
		}
	}
	if unknown != nil {
		s.Reason += "; not recognized: " + strings.Join(unknown, ", ")
	}
	return s
}

// refersTo returns the column that refers to a table with a geometry, by foreign key or by name, and that table.
func refersTo(t *relation, all []*relation) (id *column, features *relation) {
	for _, id := range t.columns {
		stem, ok := id.stem()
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
