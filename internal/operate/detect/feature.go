package detect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// asFeature maps an outbox that refers to rows of a table with a geometry, by id and version. It reports whether the table is one.
// After false, g is unchanged. The first column that fits decides.
func (g *guess) asFeature(all []*relation) bool {
	t := g.t
	for _, id := range t.columns {
		stem, ok := id.stem()
		if !ok || id.Unique {
			continue
		}
		c := g.featureColumns(id.Name, stem)
		named := event.Table{Name: t.Name, Kind: event.KindFeature, Columns: c}
		if _, err := named.BindColumns(t.bindable()); err != nil || c.EventType == "" {
			continue
		}

		features := featuresFor(t, id, stem, all)
		if features == nil {
			continue
		}
		// An ORM locks all its models, so that is too weak a sign to leave a payload unpublished.
		if g.payload != nil && isAmong(features.Version, lockVersionNames) {
			continue
		}

		g.id = t.column(c.ID)
		g.created = t.column(c.CreatedAt)
		g.version = t.column(c.FeatureVersion)
		g.setFeature(c, *features)
		if t.column("previous_place") == nil && t.column("previous_routing_key") == nil {
			g.note("A feature that moves or is deleted sends no message to its old area. tidegate doctor prints the fix.")
		}
		return true
	}
	return false
}

// suggestFeatures is for a table without a payload that was taken on request, and that refers to a table with a geometry.
func (g *guess) suggestFeatures(all []*relation) {
	isWholeRow := g.payload.Name == ""
	if id, _ := refersTo(g.t, all); id != nil && isWholeRow {
		g.note("To publish the geometry that " + id.Name + " refers to, it needs kind: feature. Without --outbox, init drafts that entry and names what it lacks.")
	}
}

// stem returns what a column such as parcel_id or parcelId identifies, and whether it has such a name.
func (c *column) stem() (string, bool) { return strings.CutSuffix(words(c.Name), " id") }

// setFeature sets the keys of an outbox of features. It unmaps the columns that would otherwise be expected under their default name.
// features.ID must not be empty.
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

// featureColumns guesses the columns of an outbox that refers to features by the column id. stem is parcel for parcel_id. A column that is
// searched here and not found is "". The others keep their default names, which the table may lack.
func (g *guess) featureColumns(id, stem string) event.Columns {
	t := g.t
	c := event.DefaultColumns(event.KindFeature)
	c.ID = t.first("id", "event_id", "seq")
	c.FeatureID = id
	c.FeatureVersion = g.featureVersion(stem)
	c.EventType = t.first("event_type", "type", "action", "operation")
	c.RoutingKey = t.first("routing_key", "h3", "h3_cell", "cell")
	c.SchemaVersion = t.first("schema_version")
	c.CreatedAt = t.first("created_at", "occurred_at", "inserted_at")
	return c
}

// holdsEvents reports whether the table's name suggests that it holds events.
func (r *relation) holdsEvents() bool {
	return r.isNamedOutbox() || strings.Contains(fold(r.Name), "event")
}

// featureVersion returns the column with the feature's version, or "".
func (g *guess) featureVersion(stem string) string {
	switch {
	case !g.t.holdsEvents(): // a column that is only called version may be that of the row itself
		return g.t.first(stem + "_version")
	case g.payload != nil: // a revision may be that of the payload
		return g.t.first(stem+"_version", "version")
	}
	return g.t.first(stem+"_version", "version", stem+"_revision", "revision")
}

// featuresFor returns the features table that an outbox's column refers to: by its foreign key, else by capture triggers, else
// by its name, else the only candidate.
// It returns nil if none fits, or if several do and nothing decides. stem is parcel for the column parcel_id.
func featuresFor(t *relation, id *column, stem string, all []*relation) *config.Feature {
	var fit []*config.Feature   // the tables with a geometry, a version and a key that fits id
	var plain []*config.Feature // those of them whose version is more than the lock counter of an ORM
	var captured *config.Feature
	for _, other := range all {
		f := completeFeature(other, id)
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
		if f.Version == plainVersion(other) {
			plain = append(plain, f)
		}
	}

	meant := func(other *relation) bool { return t.pointsToFeatures(other, id, stem) }
	named := slices.IndexFunc(fit, func(f *config.Feature) bool { return t.isRowNameOf(f.Table, stem) })
	switch {
	case captured != nil:
		return captured
	case named >= 0:
		return fit[named]
	case slices.ContainsFunc(all, meant): // it lacks a version or a key, and no other table can stand in for it
		return nil
	case len(fit) == 1:
		return fit[0]
	case len(plain) == 1:
		return plain[0]
	}
	return nil
}

// pointsToFeatures reports whether a column of the table refers to another table that has a geometry, by foreign key or by name.
func (r *relation) pointsToFeatures(other *relation, id *column, stem string) bool {
	refers := id.RefersTo == other.Name || r.isRowNameOf(other.Name, stem)
	return other != r && refers && partialFeature(other, id).Geometry != ""
}

// isRowNameOf reports whether stem is what the table would call a row of another. Django puts the name of the app before those of its tables.
func (r *relation) isRowNameOf(other, stem string) bool {
	app, _, hasApp := strings.Cut(r.bareName(), "_")
	return isPlural(other, stem) || (hasApp && isPlural(other, app+stem))
}

// isPlural reports whether a table is named after one of its rows, such as parcels after parcel.
func isPlural(qualified, stem string) bool {
	_, name, _ := strings.Cut(qualified, ".")
	name, stem = fold(name), fold(stem)
	if root, endsInY := strings.CutSuffix(stem, "y"); endsInY && name == root+"ies" {
		return true
	}
	return name == stem || name == stem+"s" || name == stem+"es"
}

// completeFeature returns how a table's rows are looked up by ids of a column's type; nil if they cannot be.
func completeFeature(t *relation, id *column) *config.Feature {
	f := partialFeature(t, id)
	if f.Geometry == "" || f.ID == nil || f.Version == "" {
		return nil
	}
	return &f
}

// partialFeature returns the geometry, key and version of a table whose rows the column id refers to. What it does not recognize is empty.
func partialFeature(t *relation, id *column) config.Feature {
	f := config.Feature{Table: t.Name, Version: cmp.Or(plainVersion(t), lockVersion(t))}
	for _, c := range t.columns {
		bothIntegers := c.isInteger() && id.isInteger()
		fitsID := c.TypeOID == id.TypeOID || bothIntegers
		switch {
		case c.Spatial && f.Geometry == "":
			f.Geometry = c.Name
		case c.Unique && f.ID == nil && fitsID:
			f.ID = []string{c.Name}
		}
	}
	if id.Array && f.ID == nil {
		f.ID = t.key()
	}
	return f
}

// plainVersion returns the column of a table of features whose name says that it is the version, or "".
func plainVersion(t *relation) string {
	return t.first(t.capturedVersion, "version", "feature_version", "revision", "row_version")
}

// lockVersionNames are the usual names of the counter with which an ORM locks optimistically, folded.
const lockVersionNames = "versionid lockversion optlock optlockversion versionnumber versionnum versionno versioncounter " +
	"entityversion recordversion objectversion objversion revisionnumber rev"

// lockVersion returns the column with such a name, or "". It must be a counter, and not the id of a row in a table of versions.
func lockVersion(t *relation) string {
	return t.named(lockVersionNames, func(c *column) bool { return c.isInteger() && c.RefersTo == "" && !c.Unique }).name()
}

// unknownTable is the placeholder for a table of features that has to be named by hand.
const unknownTable = "SCHEMA.TABLE"

// someFeatures guesses the features of a table that has the columns feature_id and feature_version, and names no table. It returns feature_id
// and the only table with a geometry, or unknownTable if there are several.
// Both results are nil if t lacks one of those columns, or if no other table has a geometry.
func someFeatures(t *relation, all []*relation) (id *column, features *relation) {
	id = t.column(t.first("feature_id"))
	if id == nil || t.first("feature_version") == "" {
		return nil, nil
	}

	candidates := slices.DeleteFunc(slices.Clone(all), func(other *relation) bool { return other == t || partialFeature(other, id).Geometry == "" })
	switch len(candidates) {
	case 0:
		return nil, nil
	case 1:
		return id, candidates[0]
	}
	return id, &relation{Name: unknownTable, columns: []*column{{Name: unknownColumn, Spatial: true}}}
}
