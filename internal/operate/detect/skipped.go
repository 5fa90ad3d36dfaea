package detect

import (
	"cmp"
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

// checklist records which columns of a skipped table have a part, and which keys lack a column.
type checklist struct{ known, missing []string }

// need returns the column for a key, or the placeholder if none was recognized.
func (c *checklist) need(column, key string) string {
	if column == "" {
		c.missing = append(c.missing, key)
		return unknownColumn
	}
	c.known = append(c.known, column)
	return column
}

// skip drafts the configuration of a table that was not taken, with the reason. It runs after recognize, and adds the placeholders to g.Keys.
func (g *guess) skip(all []*relation) Skipped {
	l := &checklist{known: []string{
		g.eventType.name(), g.aggregateType.name(), g.aggregateID.name(), g.created.name(), g.headers.name(), g.topic.name(),
	}}
	if id, features := refersTo(g.t, all); id != nil && len(g.Keys) == 0 {
		draftFeatures(&g.Find, g.t, g.payload, l, id, features)
	} else {
		draftEvents(&g.Find, g.id, g.payload, l)
	}

	if l.missing == nil { // it has all that is needed, but may have another purpose
		return Skipped{g.Find, cmp.Or(g.reject, notOutbox) + " (--outbox " + shquote.Word(g.Table) + " takes it anyway)"}
	}

	s := Skipped{g.Find, "no column was recognized as " + strings.Join(l.missing, ", ")}
	s.hasUnknown = true
	if unknown := without(g.t.columnNames(), l.known...); len(unknown) > 0 {
		s.Reason += "; not recognized: " + strings.Join(unknown, ", ")
	}
	return s
}

// draftEvents sets the keys that an outbox with a payload needs.
func draftEvents(f *Find, id, payload *column, l *checklist) {
	f.propose("columns.id", l.need(id.name(), "columns.id"))
	if f.Keys["columns.payload"] == nil {
		f.Keys["columns.payload"] = l.need(payload.name(), "columns.payload")
	}
}

// draftFeatures sets the keys that an outbox needs whose column id refers to a table of features.
func draftFeatures(find *Find, r *relation, payload *column, l *checklist, id *column, features *relation) {
	if features.Name == unknownTable {
		l.missing = append(l.missing, "the key to a table of features (feature.table)")
	}

	stem, _ := id.stem()
	c := featureColumns(r, payload, id.Name, stem)
	l.known = append(l.known, id.Name, c.RoutingKey, c.SchemaVersion)
	c.ID = l.need(c.ID, "columns.id")
	c.EventType = l.need(c.EventType, "columns.event_type")
	c.FeatureVersion = l.need(c.FeatureVersion, "columns.feature_version")

	f := partialFeature(features, id)
	f.Version = l.need(f.Version, "feature.version of "+features.Name)
	if f.ID == nil {
		f.ID = []string{l.need("", "feature.id of "+features.Name)}
	}
	find.setFeature(c, f)
}

func (r *relation) columnNames() (names []string) {
	for _, c := range r.columns {
		names = append(names, c.Name)
	}
	return names
}

// refersTo returns the column that refers to a table with a geometry, by foreign key or by name, and that table.
// Without such a column, it returns the guess of someFeatures, which may be nil twice.
func refersTo(t *relation, all []*relation) (id *column, features *relation) {
	for _, id := range t.columns {
		stem, ok := id.stem()
		if !ok || id.Unique {
			continue
		}
		if meant := t.meantBy(id, stem, all); len(meant) > 0 {
			return id, meant[0]
		}
	}
	return someFeatures(t, all)
}
