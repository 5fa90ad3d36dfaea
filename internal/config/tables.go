package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/router"
)

// NoGeometry as Table.Geometry publishes a table without routing it by place.
const NoGeometry = "none"

// Table is a table whose changes are published from the WAL.
type Table struct {
	Table        string              `key:"table"`   // schema.table
	Columns      []string            `key:"columns"` // as the table names them
	Key          []string            `key:"key"`     // empty: the primary key
	Only         map[string][]string `key:"only"`
	Geometry     string              `key:"geometry"` // a column or NoGeometry; "": the only geometry column, if any
	Collection   string              `key:"collection"`
	Stream       string              `key:"stream"`
	Subject      string              `key:"subject"` // "": the default, which depends on the geometry
	Format       string              `key:"format"`
	H3Resolution int                 `key:"h3_resolution"`
	H3Point      string              `key:"h3_point"`
	AssumeSRID   int                 `key:"assume_srid"`
	Tiles        Tiles               `key:"tiles"`

	names map[string]string // see PublishedName

	// token replaces the placeholders of the collection if there are several streams, whose wildcard subjects would overlap. The only stream
	// keeps its wildcards, so that adding a table changes neither it nor the permissions.
	token string
}

// Outbox returns the outbox whose rows are routed like the table's changes: of kind feature if the table has a geometry.
func (t Table) Outbox(hasGeometry bool) Outbox {
	o := Outbox{
		Table: t.Table, Kind: "event", Stream: t.Stream, Subject: cmp.Or(t.Subject, tableSubject), Format: t.Format,
		Feature: Feature{Collection: t.Collection}, changes: true,
	}
	if hasGeometry {
		o.Kind = "feature"
		o.Geometry = "wal"
		o.Subject = cmp.Or(t.Subject, featureSubject)
		o.H3Resolution, o.H3Point = t.H3Resolution, t.H3Point
		o.Tiles = t.Tiles
		o.Feature.Table, o.Feature.AssumeSRID = t.Table, t.AssumeSRID
	}

	o.Subject = t.withPublishedNames(o.Subject)
	if t.token != "" {
		o.Subject = strings.NewReplacer("{table}", t.token, "{collection}", t.token, "{aggregate_type}", t.token).Replace(o.Subject)
	}
	return o
}

// Routing returns a digest of the settings that decide which of the table's rows go where, and what their messages say.
// The digest is part of the table's stored signature. A change of the list below, or of its encoding, makes every table look rerouted.
func (t Table) Routing(hasGeometry bool) string {
	t.token = "" // it changes only the wildcards
	o := t.Outbox(hasGeometry)
	all := []any{o.Stream, o.Subject, o.Format, o.Feature.Collection, o.H3Resolution, o.H3Point, o.Tiles, o.Feature.AssumeSRID}
	for _, column := range slices.Sorted(maps.Keys(t.Only)) { // without a filter, the digest is that of earlier releases
		all = append(all, column, slices.Compact(slices.Sorted(slices.Values(t.Only[column]))))
	}
	settings, _ := json.Marshal(all) //nolint:errchkjson // plain data
	sum := sha256.Sum256(settings)
	return hex.EncodeToString(sum[:8])
}

// Outboxes returns the one or two results of Outbox that the configuration allows, kind feature first. The catalog decides between two.
func (t Table) Outboxes() []Outbox {
	layer, plain := t.Outbox(true), t.Outbox(false)
	switch {
	case t.Geometry == NoGeometry:
		return []Outbox{plain}
	case t.Geometry != "":
		return []Outbox{layer}
	case plain.subjectError() != nil: // the subject needs a geometry, or is wrong for both
		return []Outbox{layer}
	case layer.subjectError() != nil:
		return []Outbox{plain}
	}
	return []Outbox{layer, plain}
}

// Routed returns the outboxes, followed by the Outboxes of each table.
func (c *Config) Routed() []Outbox {
	all := slices.Clone(c.Outboxes)
	for _, t := range c.Tables {
		all = append(all, t.Outboxes()...)
	}
	return all
}

// OwnSubjects returns the wildcard subjects of the table with its collection filled in, also if its stream keeps a wildcard there.
func (t Table) OwnSubjects() (subjects []string) {
	t.token = t.collectionToken()
	for _, o := range t.Outboxes() {
		subjects = append(subjects, SubjectsOf(o))
	}
	return subjects
}

// collectionToken returns the collection as a token of a subject, or "" if a template cannot hold it.
func (t Table) collectionToken() string {
	if strings.ContainsAny(t.Collection, "{}") {
		return ""
	}
	return string(router.AppendToken(nil, []byte(t.Collection)))
}

func (l *loader) deriveTables(c *Config) {
	for i := range c.Tables {
		t, path := &c.Tables[i], fmt.Sprintf("tables[%d].", i)
		l.setDefault("slot.tables_publication", &c.Slot.TablesPublication, c.Slot.Publication+"_tables", "default, from slot.publication")
		_, t.names, _ = parseTableColumns(l.values[path+"columns"].raw) // set has reported an error
		if len(c.Streams) == 1 {
			l.setDefault(path+"stream", &t.Stream, c.Streams[0].Name, "default, the only stream")
		}

		_, name, _ := strings.Cut(t.Table, ".")
		l.setDefault(path+"collection", &t.Collection, name, "default, the table's name")
		if len(c.Streams) > 1 {
			t.token = t.collectionToken()
		}
	}
}

func (l *loader) checkTables(c *Config) {
	if len(c.Tables) == 0 {
		return
	}
	l.require(!c.Polls(), "source.kind", "is poll, and tables need a slot", "write source.kind: wal, or fill an outbox with the triggers of tidegate migrate capture")

	const publication = "slot.tables_publication"
	name := c.Slot.TablesPublication
	l.require(fitsName(name), publication, "is empty or longer than 63 bytes", "write the publication's name")
	l.require(name != c.Slot.Publication && name != c.Slot.FeaturesPublication, publication,
		"is also the publication of outboxes or features", "write another name, or remove the key for the default")

	used, collections := map[string]string{}, map[string][]Outbox{}
	for _, o := range c.Routed() {
		collections[o.Feature.Collection] = append(collections[o.Feature.Collection], o)
	}
	for i, o := range c.Outboxes {
		used[o.Table] = fmt.Sprintf("outboxes[%d]", i)
	}

	for i, t := range toCheck(l, c.Tables) {
		path := fmt.Sprintf("tables[%d].", i)
		l.checkTable(path+"table", t.Table)
		l.require(used[t.Table] == "", path+"table", "is also the table of "+used[t.Table], "keep only one of them")
		used[t.Table] = strings.TrimSuffix(path, ".")

		l.require(l.isGiven(path+"columns"), path+"columns", "is missing", "list the columns to publish, such as [name, owner], or write [] for none")
		l.checkColumnNames(path+"columns", t.Columns)
		l.checkColumnNames(path+"key", t.Key)
		l.checkPublishedNames(path+"columns", t)

		l.checkOutboxStream(c, path+"stream", t.Stream)
		l.checkPlace(path, path+"assume_srid", t.Outbox(true))
		l.require(HasH3() || t.Geometry == "" || t.Geometry == NoGeometry, path+"geometry", NoH3, "write geometry: none; or "+GetH3)
		l.checkTableSubject(c, path, t)
		l.checkCollection(collections[t.Collection], path+"collection", t)
	}
}

// checkCollection refuses a default collection that another table has too, such as one of the same name in another schema.
// all are the outboxes that have the collection.
func (l *loader) checkCollection(all []Outbox, path string, t Table) {
	i := slices.IndexFunc(all, func(o Outbox) bool { return cmp.Or(o.Feature.Table, o.Table) != t.Table })
	if i >= 0 && !l.isGiven(path) {
		l.problem(path, "is also that of "+all[i].Table+", so consumers would confuse their rows", "give one of the two another collection")
	}
}

// checkTableSubject accepts a subject that works with a geometry or without one, if the configuration leaves that open.
func (l *loader) checkTableSubject(c *Config, path string, t Table) {
	kinds := t.Outboxes()
	o := kinds[0]
	if len(kinds) > 1 && !c.Reaches(o) {
		o = kinds[1]
	}

	l.checkSubject(path+"subject", o)
	l.checkReach(path+"subject", o)
	if len(t.Key) > 0 {
		seen, fix := t.SubjectOutside(t.Key)
		l.require(seen == "", path+"subject", seen, fix)
	}
}

func (l *loader) checkColumnNames(path string, names []string) {
	seen := map[string]bool{}
	for _, name := range names {
		l.checkColumnName(path, name)
		l.require(!seen[name], path, "names a column twice", "keep the first")
		seen[name] = true
	}
}
