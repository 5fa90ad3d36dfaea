package detect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Table is a proposed item of tables.
type Table struct {
	Name  string         // schema.table
	Keys  map[string]any // as in Find
	Notes []string
	// Key and Columns name the columns that are published.
	Key, Columns []string
	// Questions are what the user has to decide. Keys lacks their keys.
	Questions []config.Question
	// Matched means that a pattern has chosen it.
	Matched bool
	// Full means that it has REPLICA IDENTITY FULL after the SQL of init --sql, and GetsFull that this SQL sets it.
	Full, GetsFull bool

	conflict string // what keeps it from getting the replica identity that it needs; "" if nothing does
}

// Item returns the table as an item of the configuration's list.
func (t Table) Item() config.DraftItem {
	return config.DraftItem{Values: map[string]string{"table": t.Name}, Nested: t.Keys, Notes: t.Notes, Questions: t.Questions}
}

// Answer sets the key of the first question, which must exist, and removes that question. It changes no copy of t.
func (t *Table) Answer(a config.Answer) {
	t.Keys = maps.Clone(t.Keys)
	t.Keys[t.Questions[0].Key] = a.Value
	t.Questions = t.Questions[1:]
}

// Request is what init is asked to publish.
type Request struct {
	Tables   []string // names, and patterns of the form schema.*
	Outboxes []string
	Role     string // that of the bridge; "": the current one
	// Former has the tables of the file that is overwritten. They keep their keys.
	Former map[string]config.FormerItem
}

// Proposal is the answer to a Request.
type Proposal struct {
	Tables  []Table
	Omitted []Omitted // what a pattern matches, and Tables lacks
	Empty   []string  // the schemas of patterns that match nothing
	Layers  []string  // the tables that have a geometry, if the request has no tables
}

// Tables proposes how the changes of tables are published. A named table that needs more than the SQL of init --sql is a
// *slot.RefusedError. One that only a pattern matches is omitted. Without r.Tables, the proposal has only Layers.
func Tables(ctx context.Context, conn *pgx.Conn, r Request) (p Proposal, err error) {
	all, err := read(ctx, conn)
	if err != nil {
		return p, fmt.Errorf("look for tables: %w", err)
	}
	if len(r.Tables) == 0 {
		return Proposal{Layers: layers(all)}, nil
	}

	named, err := chooseNamed(all, except(r.Tables, IsPattern), "table")
	if err != nil {
		return p, err
	}
	for _, name := range named {
		t, err := proposeTable(ctx, conn, name, r.Former[name])
		if err != nil {
			return p, err
		}
		p.Tables = append(p.Tables, t)
	}

	if slices.ContainsFunc(r.Tables, IsPattern) {
		if err := p.expand(ctx, conn, all, named, r); err != nil {
			return p, err
		}
	}
	p.nameCollections()
	return p, nil
}

// layers returns the names of the tables that have a geometry.
func layers(all []*relation) (names []string) {
	for _, t := range all {
		if slices.ContainsFunc(t.columns, func(c *column) bool { return c.Spatial }) {
			names = append(names, t.Name)
		}
	}
	return names
}

// chooseNamed returns the full names of the named tables, and none without names.
func chooseNamed(all []*relation, names []string, what string) (full []string, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	chosen, err := choose(all, names, what)
	for _, t := range chosen {
		full = append(full, t.Name)
	}
	return full, err
}

// nameCollections sets the collection of tables that have the same name in different schemas.
func (p *Proposal) nameCollections() {
	bare := func(t Table) string { return t.Name[strings.IndexByte(t.Name, '.')+1:] }
	uses := map[string]int{}
	for _, t := range p.Tables {
		uses[bare(t)]++
	}

	for _, t := range p.Tables {
		if uses[bare(t)] < 2 || t.Keys["collection"] != nil {
			continue
		}
		name := strings.ReplaceAll(t.Name, ".", "_")
		for uses[name] > 0 {
			name += "_"
		}
		t.Keys["collection"] = name
		uses[name] = 1
	}
}

// proposeTable chooses the key, the geometry and the columns of a table, and checks that it can be published with them.
// What former has is not chosen again.
func proposeTable(ctx context.Context, conn *pgx.Conn, name string, former config.FormerItem) (Table, error) {
	if strings.Contains(name, `"`) {
		return Table{}, &slot.RefusedError{
			Check: "table " + name,
			Seen:  "its name contains a double quote, which tables[].table does not allow",
			Fix:   "rename it",
		}
	}
	r, err := catalog.ReadRelation(ctx, conn, name)
	if err != nil {
		return Table{}, err
	}

	t := Table{Name: name}
	t.Keys = t.keptKeys(r, former)
	if t.Keys["key"] != nil {
		t.Key = former.Reads("key")
	}
	if len(t.Key) == 0 {
		t.chooseKey(r)
		if err := t.checkKey(r); err != nil {
			return Table{}, err
		}
	}
	geometry := t.chooseGeometry(ctx, conn, r)
	if former.Keys["columns"] != nil {
		t.Columns = t.keepColumns(r, former)
	} else {
		t.Columns = t.chooseColumns(r)
	}
	if _, err := r.Shape(ctx, conn, t.Columns, t.Key, geometry); err != nil {
		return Table{}, err
	}

	hasGeometry := geometry != config.NoGeometry
	fullByDefault := isBefore18(conn) && r.NotFull == ""
	t.foreseeIdentity(r, hasGeometry || fullByDefault)
	return t, nil
}

// chooseKey takes the first key that identifies every row at all times. The primary key needs no entry in the file.
// Without such a key, t.Key stays nil.
func (t *Table) chooseKey(r *catalog.Relation) {
	k, found := r.UsableKey()
	t.Key = k.Columns
	if found && !k.Primary {
		t.Keys["key"] = k.Columns
	}
}

// checkKey refuses a key that looks like a secret, and asks about one that may be sensitive. No message can leave the key out.
func (t *Table) checkKey(r *catalog.Relation) error {
	inKey := func(is func(table, column string, typ uint32) bool) string {
		return strings.Join(r.Names(func(a catalog.Attribute) bool { return slices.Contains(t.Key, a.Name) && is(t.Name, a.Name, a.Type) }), ", ")
	}

	if secret := inKey(isSecret); secret != "" {
		return &slot.RefusedError{
			Check: "table " + t.Name,
			Seen:  "its key is in every message, and looks like a secret: " + secret,
			Fix:   "write its entry under tables by hand, with another unique column as its key, or with this one if it is no secret",
		}
	}
	if doubtful := inKey(mayBeSensitive); doubtful != "" {
		delete(t.Keys, "key")
		t.Questions = append(t.Questions, config.Question{
			Key: "key",
			Text: "May the key be published? It is in every message, and " + doubtful + " may hold secrets or personal data. " +
				"If not, name another unique column, or remove the table.",
			Answers: []config.Answer{{Value: t.Key, Meaning: "yes, every consumer may read it"}},
		})
	}
	return nil
}

// chooseGeometry takes the first geometry that a slot sends, unless one is chosen, and returns its name or config.NoGeometry.
func (t *Table) chooseGeometry(ctx context.Context, conn *pgx.Conn, r *catalog.Relation) string {
	geometry, isChosen := t.Keys["geometry"].(string)
	if !isChosen {
		geometry = config.NoGeometry
	}
	if all := r.Names(func(a catalog.Attribute) bool { return a.Spatial && !a.Unsent }); len(all) > 0 && !isChosen {
		geometry = all[0]
		t.noteColumns("Rows are routed by "+geometry+". Other geometries are left out", all[1:]...)
	}
	switch {
	case !r.Column(geometry).NoSRID, t.Keys["assume_srid"] != nil:
	case lacksSRID(ctx, conn, t.Name, geometry):
		t.Questions = append(t.Questions, sridQuestion("assume_srid", t.Name, geometry))
	default:
		t.noteColumns("Geometries without an SRID are read as longitude and latitude, unless you set assume_srid. This column prescribes none", geometry)
	}

	t.Keys["geometry"] = geometry
	return geometry
}

// chooseColumns takes the columns that a slot sends, except geometries and those that may be sensitive, and returns their names.
// chooseKey must have run.
func (t *Table) chooseColumns(r *catalog.Relation) []string {
	secrets := r.Names(func(a catalog.Attribute) bool { return isSecret(t.Name, a.Name, a.Type) })
	doubtful := without(r.Names(func(a catalog.Attribute) bool { return !a.Spatial && mayBeSensitive(t.Name, a.Name, a.Type) }), t.Key...)
	unsent := r.Names(func(a catalog.Attribute) bool { return a.Unsent })

	t.noteColumns("Left out, because they look like secrets", secrets...)
	t.noteColumns("Left out until you add them to columns, because they may hold secrets or personal data", without(doubtful, unsent...)...)
	t.noteColumns("Left out, because the slot does not send these generated columns", unsent...)

	columns := without(r.Names(func(a catalog.Attribute) bool { return !a.Spatial }), slices.Concat(secrets, doubtful, unsent)...)
	t.Keys["columns"] = append([]string{}, columns...) // without any, the list is empty and not null
	return columns
}

// noteColumns adds a note that ends with the names of columns, if there are any.
func (t *Table) noteColumns(text string, names ...string) {
	if len(names) > 0 {
		t.Notes = append(t.Notes, text+": "+strings.Join(names, ", ")+".")
	}
}

// foreseeIdentity records what the SQL of init --sql will do with the table's replica identity.
// It must agree with publishTable in package grants. r.Parts[0] is the table itself.
func (t *Table) foreseeIdentity(r *catalog.Relation, needsFull bool) {
	lacksFull := func(p catalog.Part) bool { return !p.Full }
	t.Full = needsFull || r.Parts[0].Full
	t.GetsFull = t.Full && slices.ContainsFunc(r.Parts, lacksFull)

	differsFromKey := func(p catalog.Part) bool { return p.Full || !slices.Equal(p.Identity, t.Key) }
	if t.Full || slices.ContainsFunc(r.Parts, differsFromKey) {
		t.conflict = r.NotFull
	}
}

func isBefore18(conn *pgx.Conn) bool {
	var major int
	_, _ = fmt.Sscanf(conn.PgConn().ParameterStatus("server_version"), "%d", &major) // as in 17.4 or 18beta1
	return major < 18
}
