package grants

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// needs lists what a configuration needs in PostgreSQL. The script, its list of effects and the plain statements are all written from it.
type needs struct {
	cfg             *config.Config
	provider        provider
	detects         bool // no provider was named
	roleIsWholeUser bool // no role was named, and no suffix was taken from the user name
	database        string

	role       string // of the bridge
	maintainer string // of tidegate maintain; it is needed only if maintained is not empty

	outboxes, features, tables, maintained grantList

	// A publication that is not needed has no name.
	ofOutboxes, ofFeatures, ofTables publication
}

// grant is what a role may do with a table. That always includes SELECT.
type grant struct {
	table   string
	whole   bool     // the role reads every column, and the system columns
	columns []string // otherwise, the configured columns that it reads
	updates []string // columns
	deletes bool
}

type grantList []grant

// publication is a publication, and the tables that belong in it.
type publication struct {
	name   string
	tables []string
	create string // the statement
}

// needsOf returns the needs of a configuration. Its errors are those of findProvider.
func needsOf(c *config.Config, o SQLOptions) (*needs, error) {
	p, err := findProvider(cmp.Or(o.Provider, "self"), c.Polls())
	if err != nil {
		return nil, err
	}

	n := &needs{cfg: c, provider: p, detects: o.Provider == "", database: databaseOf(c.Postgres.URL), role: o.Role}
	if n.role == "" {
		n.role = roleOf(c.Postgres.URL, o.Provider)
		n.roleIsWholeUser = n.role == userOf(c.Postgres.URL)
	}
	n.maintainer = n.role + "_maintain"

	for i := range c.Outboxes {
		n.addOutbox(&c.Outboxes[i])
	}
	for _, t := range c.Tables {
		n.tables = append(n.tables, grant{table: t.Table, columns: configuredColumns(t)})
	}
	if !c.Polls() {
		n.addPublications()
	}
	return n, nil
}

func (n *needs) addOutbox(o *config.Outbox) {
	spec := source.SpecOf(n.cfg, o)
	own := grant{table: o.Table, whole: true, deletes: spec.Deletes}
	if spec.Marks {
		for _, need := range spec.ToFinish() {
			own.updates = append(own.updates, need.Column)
		}
	}
	n.outboxes = append(n.outboxes, own)

	keepsRows := !spec.Deletes && o.Rows != "deleted"
	if keepsRows && n.cfg.Retention.Keep != 0 {
		n.maintained = append(n.maintained, grant{table: o.Table, whole: true, deletes: true})
	}
	if o.Kind == "feature" && o.Geometry != "none" {
		n.addFeature(o.Feature)
	}
}

// addFeature adds a table in which geometry is looked up. Several outboxes may share it.
func (n *needs) addFeature(f config.Feature) {
	i := slices.Index(n.features.names(), f.Table)
	if i < 0 {
		i = len(n.features)
		n.features = append(n.features, grant{table: f.Table})
	}
	n.features[i].columns = distinct(n.features[i].columns, f.ID, []string{f.Version, f.Geometry}, f.Properties)
}

// configuredColumns returns the columns that an entry of tables[] names. A geometry that it does not name may be private.
func configuredColumns(t config.Table) []string {
	columns := distinct(t.Key, t.Columns, slices.Sorted(maps.Keys(t.Only)))
	if t.Geometry == config.NoGeometry {
		return columns
	}
	return distinct(columns, []string{t.Geometry})
}

func (n *needs) addPublications() {
	names := n.cfg.Slot
	outboxes := n.outboxes.names()
	n.ofOutboxes = publication{names.Publication, outboxes, slot.CreatePublicationSQL(names.Publication, outboxes, false)}

	if followed := followedOf(n.cfg); len(followed) > 0 {
		n.ofFeatures = publication{names.FeaturesPublication, followed, slot.CreateFeaturesSQL(names.FeaturesPublication, followed)}
	}
	if len(n.tables) > 0 { // each table is added together with its identity
		create := "CREATE PUBLICATION " + pgquote.Ident(names.TablesPublication) + " WITH (publish_via_partition_root = true)"
		n.ofTables = publication{names.TablesPublication, n.tables.names(), create}
	}
}

// holder is a role with its grants.
type holder struct {
	role   string
	grants grantList
}

// holders returns the roles that are needed. Each has at least one grant.
func (n *needs) holders() []holder {
	bridge := holder{n.role, n.ofBridge()}
	if len(n.maintained) == 0 {
		return []holder{bridge}
	}
	return []holder{bridge, {n.maintainer, n.maintained}}
}

// ofBridge returns all grants to the bridge's role.
func (n *needs) ofBridge() grantList { return slices.Concat(n.outboxes, n.features, n.tables) }

// privileges returns the privileges as GRANT lists them. quote writes a column.
func (g grant) privileges(quote func(string) string) string {
	switch {
	case g.deletes:
		return "SELECT, DELETE"
	case len(g.updates) > 0:
		return "SELECT, UPDATE (" + each(g.updates, quote) + ")"
	}
	return "SELECT"
}

// quoteMark quotes a column of the mark, unless it is the usual one.
func quoteMark(column string) string {
	if column == outboxsql.PublishedAt {
		return column
	}
	return pgquote.Ident(column)
}

// names returns the tables, each once.
func (l grantList) names() []string {
	names := make([]string, len(l))
	for i, g := range l {
		names[i] = g.table
	}
	return distinct(names)
}

// alike returns the grants in groups that have the same privileges.
func (l grantList) alike() (groups []grantList) {
	for _, g := range l {
		i := slices.IndexFunc(groups, func(group grantList) bool {
			return group[0].deletes == g.deletes && slices.Equal(group[0].updates, g.updates)
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], g)
	}
	return groups
}

// onSchemas returns the statement that lets a role use the schemas of the tables. The list must not be empty.
func (l grantList) onSchemas(role string) string {
	return "GRANT USAGE ON SCHEMA " + pgquote.Idents(schemasOf(l.names())...) + " TO " + pgquote.Ident(role)
}

// onTables returns the statements that give a role the privileges.
func (l grantList) onTables(role string) (statements []string) {
	for _, group := range l.alike() {
		statements = append(statements, "GRANT "+group[0].privileges(quoteMark)+" ON "+each(group.names(), pgquote.Table)+" TO "+pgquote.Ident(role))
	}
	return statements
}

// toCheck returns the grants in the form in which package privilege finds those that are missing.
func (l grantList) toCheck() (checked []privilege.Need) {
	for _, g := range l {
		if g.whole {
			checked = append(checked, privilege.ToRead(g.table)...)
		} else {
			checked = append(checked, privilege.ToReadColumns(g.table, g.columns...)...)
		}
		for _, column := range g.updates {
			checked = append(checked, privilege.Need{Privilege: "UPDATE", Table: g.table, Column: column})
		}
		if g.deletes {
			checked = append(checked, privilege.Need{Privilege: "DELETE", Table: g.table})
		}
	}
	return checked
}

// distinct returns the names of several lists in their order, each once, and without "".
func distinct(lists ...[]string) (names []string) {
	for _, name := range slices.Concat(lists...) {
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
