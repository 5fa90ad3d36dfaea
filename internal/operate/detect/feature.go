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
		c := featureColumns(g.t, g.payload, id.Name, stem)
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
		g.findTenantsOfFeatures()
		askFeatures(&g.Find, g.t, id, all)
		return true
	}
	return false
}

// suggestFeatures is for a table without a payload that was taken on request, and that refers to a table with a geometry.
func suggestFeatures(f *Find, r *relation, payload *column, all []*relation) {
	isWholeRow := payload.Name == ""
	if id, _ := refersTo(r, all); id != nil && isWholeRow {
		f.note("To publish the geometry that " + id.Name + " refers to, it needs kind: feature. Without --outbox, init drafts that entry and names what it lacks.")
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
func featureColumns(t *relation, payload *column, id, stem string) event.Columns {
	c := event.DefaultColumns(event.KindFeature)
	c.ID = t.first("id", "event_id", "seq")
	c.FeatureID = id
	c.FeatureVersion = featureVersion(t, payload, stem)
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
func featureVersion(r *relation, payload *column, stem string) string {
	switch {
	case !r.holdsEvents(): // a column that is only called version may be that of the row itself
		return r.first(stem + "_version")
	case payload != nil: // a revision may be that of the payload
		return r.first(stem+"_version", "version")
	}
	return r.first(stem+"_version", "version", stem+"_revision", "revision")
}

// featuresFor returns the features table that an outbox's column refers to: by its foreign key, else by capture triggers, else
// by its name, else the only candidate. At each of the last two steps, the outbox's own schema comes first.
// It returns nil if none fits, or if several do and nothing decides. stem is parcel for the column parcel_id.
func featuresFor(t *relation, id *column, stem string, all []*relation) *config.Feature {
	fit := those(all, func(other *relation) bool { return other != t && completeFeature(other, id) != nil })
	captured := those(fit, func(other *relation) bool { return other.capturedTo == t.Name })
	meant := t.meantBy(id, stem, all)

	// Each list may decide. A table that is meant, and lacks a version or a key, has no stand-in.
	for _, candidates := range [][]*relation{
		those(meant, func(other *relation) bool { return other.Name == id.RefersTo }),
		those(captured, func(other *relation) bool { return other.HasRows }),
		captured,
		those(meant, t.sharesSchema),
		meant,
	} {
		if complete := those(candidates, func(other *relation) bool { return slices.Contains(fit, other) }); len(complete) > 0 {
			return completeFeature(complete[0], id)
		}
		if len(candidates) > 0 {
			return nil
		}
	}

	if own := those(fit, t.sharesSchema); len(own) > 0 {
		fit = own
	}
	if len(fit) > 1 { // the lock counter of an ORM is the weaker sign
		fit = those(fit, func(other *relation) bool { return plainVersion(other) != "" })
	}
	if len(fit) != 1 {
		return nil
	}
	return completeFeature(fit[0], id)
}

// meantBy returns the tables with a geometry to which a column refers: first that of its foreign key, then those of the table's own schema.
func (r *relation) meantBy(id *column, stem string, all []*relation) []*relation {
	meant := those(all, func(other *relation) bool { return r.pointsToFeatures(other, id, stem) })
	distance := func(other *relation) int {
		switch {
		case other.Name == id.RefersTo:
			return 0
		case r.sharesSchema(other):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(meant, func(a, b *relation) int { return distance(a) - distance(b) })
	return meant
}

// sharesSchema reports whether both tables are in one schema.
func (r *relation) sharesSchema(other *relation) bool {
	schema, _, _ := strings.Cut(r.Name, ".")
	return strings.HasPrefix(other.Name, schema+".")
}

// askFeatures asks before the outbox gets the features of another schema, which may be another tenant's. It does not ask if a foreign key or
// capture triggers show the table, or if there is neither another such outbox nor another such table.
func askFeatures(find *Find, t *relation, id *column, all []*relation) {
	chosen := all[slices.IndexFunc(all, func(r *relation) bool { return r.Name == find.Feature.Table })]
	if t.sharesSchema(chosen) || id.RefersTo == chosen.Name || chosen.capturedTo == find.Table {
		return
	}

	isRival := func(r *relation) bool { return r != t && r.holdsEvents() && r.column(id.Name) != nil }
	fitsKeys := func(r *relation) bool {
		f := completeFeature(r, id)
		return f != nil && slices.Equal(f.ID, find.Feature.ID) && f.Version == find.Feature.Version && f.Geometry == find.Feature.Geometry
	}
	namesakes := those(all, func(r *relation) bool { return r.bareName() == chosen.bareName() })
	if len(namesakes) == 1 && !slices.ContainsFunc(all, isRival) {
		return
	}

	q := config.Question{
		Key: "feature.table",
		Text: "Which table has the features of " + id.Name + "? No foreign key shows it, and a table of another schema may be another tenant's. " +
			"If it is none of these, write its name.",
	}
	for _, r := range slices.Concat(those(all, t.sharesSchema), namesakes) {
		if fitsKeys(r) && len(q.Answers) < mostAnswers {
			q.Answers = append(q.Answers, config.Answer{Value: r.Name, Meaning: "events get their geometry from " + r.Name})
		}
	}
	find.ask(q)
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
	key := t.key()
	ofTenants := len(key) > 1 && isAmong(key[0], tenantNames)
	if f.ID == nil && (id.Array || id.isText() && ofTenants) {
		f.ID = key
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
