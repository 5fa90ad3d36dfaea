package detect

import (
	"context"
	"fmt"
	"regexp"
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
}

// Item returns the table as an item of the configuration's list.
func (t Table) Item() config.DraftItem {
	return config.DraftItem{Values: map[string]string{"table": t.Name}, Nested: t.Keys, Notes: t.Notes}
}

// Tables proposes how the changes of the named tables are published. A table that needs more than the SQL of init --sql is a
// *slot.RefusedError. Without names, it returns the tables that have a geometry as layers.
func Tables(ctx context.Context, conn *pgx.Conn, named []string) (tables []Table, layers []string, err error) {
	all, err := read(ctx, conn)
	if err != nil {
		return nil, nil, fmt.Errorf("look for tables: %w", err)
	}
	chosen, err := choose(all, named, "table")
	for _, t := range chosen {
		if len(named) > 0 {
			proposed, err := proposeTable(ctx, conn, t.Name)
			if err != nil {
				return nil, nil, err
			}
			if slices.ContainsFunc(chosen, func(o *relation) bool { return o != t && o.bareName() == t.bareName() }) {
				proposed.Keys["collection"] = strings.ReplaceAll(t.Name, ".", "_")
			}
			tables = append(tables, proposed)
		} else if slices.ContainsFunc(t.columns, func(c *column) bool { return c.Spatial }) {
			layers = append(layers, t.Name)
		}
	}
	return tables, layers, err
}

var secretName = regexp.MustCompile(`(?i)passw|passphrase|credential|(secret|token)(_|$)|(api|private|access|secret)_?key|card_?number|(^|_)(pwd|salt|t?otp|ssn|cvv)(_|$)`)

func proposeTable(ctx context.Context, conn *pgx.Conn, name string) (Table, error) {
	if strings.Contains(name, `"`) {
		return Table{}, &slot.RefusedError{Check: "table " + name, Seen: "its name contains a double quote, which tables[].table does not allow", Fix: "rename it"}
	}
	r, err := catalog.ReadRelation(ctx, conn, name)
	if err != nil {
		return Table{}, err
	}
	t := Table{Name: name, Keys: map[string]any{}}
	note := func(text string, names []string) {
		if len(names) > 0 {
			t.Notes = append(t.Notes, text+": "+strings.Join(names, ", ")+".")
		}
	}
	var key []string
	for _, k := range r.Keys {
		if !k.Deferrable && !slices.ContainsFunc(k.Columns, func(c string) bool { return !r.Column(c).NotNull }) {
			if key = k.Columns; !k.Primary {
				t.Keys["key"] = key
			}
			break
		}
	}
	geometry := config.NoGeometry
	if all := r.Names(func(a catalog.Attribute) bool { return a.Spatial && !a.Unsent }); len(all) > 0 {
		geometry = all[0]
		note("Rows are routed by "+geometry+". Other geometries are left out", all[1:])
	}
	if r.Column(geometry).NoSRID {
		note("Geometries without an SRID are read as longitude and latitude, unless you set assume_srid. This column prescribes none", []string{geometry})
	}
	isSecret := func(a catalog.Attribute) bool { return secretName.MatchString(a.Name) }
	note("Left out, because they look like secrets", r.Names(func(a catalog.Attribute) bool { return isSecret(a) && !slices.Contains(key, a.Name) }))
	note("The key is in every message, and looks like a secret", r.Names(func(a catalog.Attribute) bool { return isSecret(a) && slices.Contains(key, a.Name) }))
	note("Left out, because the slot does not send these generated columns", r.Names(func(a catalog.Attribute) bool { return a.Unsent }))
	columns := r.Names(func(a catalog.Attribute) bool { return !a.Spatial && !a.Unsent && !isSecret(a) })
	t.Keys["columns"], t.Keys["geometry"] = append([]string{}, columns...), geometry
	_, err = r.Shape(ctx, conn, columns, key, geometry)
	return t, err
}
