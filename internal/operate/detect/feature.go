package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// asFeature maps an outbox that refers to rows of a table with a geometry, by id and version. It reports whether the table is one.
func (g *guess) asFeature(all []*relation) bool {
	t := g.t
	for _, id := range t.columns {
		stem, ok := id.stem()
		if !ok || id.Unique {
			continue
		}
		c := featureColumns(t, id.Name, stem)
		named := event.Table{Name: t.Name, Kind: event.KindFeature, Columns: c}
		if _, err := named.BindColumns(t.bindable()); err != nil || c.EventType == "" {
			continue
		}
		if features := featuresFor(t, id, stem, all); features != nil {
			g.id, g.created, g.version = t.column(c.ID), t.column(c.CreatedAt), t.column(c.FeatureVersion)
			g.setFeature(c, *features)
			if t.column("previous_place") == nil && t.column("previous_routing_key") == nil {
				g.note("As it is, " + NoPreviousPlace + ". Run ALTER TABLE " + pgquote.Table(t.Name) + " ADD previous_place float8[]; then " + FillPreviousPlace + ".")
			}
			return true
		}
	}
	return false
}

// stem returns what a column such as parcel_id or parcelId identifies, and whether it has such a name.
func (c *column) stem() (string, bool) { return strings.CutSuffix(words(c.Name), " id") }

// setFeature sets the keys of an outbox of features. It unmaps the columns that would otherwise be expected under their default name.
func (f *Find) setFeature(c event.Columns, features config.Feature) {
	f.Kind, f.Feature = "feature", features
	put := func(key, value, usual string) {
		if value != usual {
			f.Keys[key] = value
		}
	}
	put("feature.table", features.Table, "")
	put("feature.version", features.Version, "version")
	put("feature.geometry", features.Geometry, "geom")
	put("feature.id", features.ID[0], "id")
	if len(features.ID) > 1 {
		f.Keys["feature.id"] = features.ID
	}
	for key, name := range map[string]string{
		"id": c.ID, "event_type": c.EventType, "created_at": c.CreatedAt, "feature_id": c.FeatureID, "feature_version": c.FeatureVersion,
		"routing_key": c.RoutingKey, "schema_version": c.SchemaVersion,
	} {
		put("columns."+key, name, key)
	}
}

// featureColumns guesses the columns of an outbox that refers to features by the column id. Optional ones keep their default names,
// which a table may lack.
func featureColumns(t *relation, id, stem string) event.Columns {
	c := event.DefaultColumns(event.KindFeature)
	c.ID, c.FeatureID, c.FeatureVersion = t.first("id", "event_id", "seq"), id, versionOf(t, stem)
	c.EventType = t.first("event_type", "type", "action", "operation")
	c.RoutingKey = t.first("routing_key", "h3", "h3_cell", "cell")
	c.SchemaVersion = t.first("schema_version")
	c.CreatedAt = t.first("created_at", "occurred_at", "inserted_at")
	return c
}

// holdsEvents reports whether the table's name suggests that it holds events.
func (t *relation) holdsEvents() bool {
	return t.isNamedOutbox() || strings.Contains(fold(t.Name), "event")
}

// versionOf returns the column with the feature's version. A column that is only called version may be that of the row itself,
// unless the table holds events.
func versionOf(t *relation, stem string) string {
	if t.holdsEvents() {
		return t.first(stem+"_version", "version")
	}
	return t.first(stem + "_version")
}

// featuresFor returns the features table that an outbox's column refers to: by its foreign key, else by capture triggers, else
// by its name, else the only candidate.
func featuresFor(t *relation, id *column, stem string, all []*relation) *config.Feature {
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
func isPlural(qualified, stem string) bool {
	_, name, _ := strings.Cut(qualified, ".")
	name, stem = fold(name), fold(stem)
	return name == stem || name == stem+"s" || name == stem+"es" || strings.HasSuffix(stem, "y") && name == strings.TrimSuffix(stem, "y")+"ies"
}

// spatial returns how a table's rows are looked up by ids of a column's type; nil if they cannot be.
func spatial(t *relation, id *column) *config.Feature {
	f := lookUp(t, id)
	if f.Geometry == "" || f.ID == nil || f.Version == "" {
		return nil
	}
	return &f
}

// lookUp is spatial, but leaves empty what was not recognized.
func lookUp(t *relation, id *column) config.Feature {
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

// What is wrong with an outbox of features that has no column for the previous place, and how to fill one.
const (
	NoPreviousPlace   = "no column says where a feature was, so one that moves or is deleted sends no message to its old area"
	FillPreviousPlace = "fill it with outbox.WriteFeature, with tidegate migrate capture, or with tidegate.previous_place(geometry) in your SQL: see docs/maps.md"
)
