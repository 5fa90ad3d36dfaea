package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ReadShape reads from the catalog how a table is published. The arguments are those of tables[]. If the table cannot be published
// safely, the error is a *slot.RefusedError. It wraps outboxsql.ErrMissing if there is no such table. others are the source's other tables.
//
// On PostgreSQL 18 and later, the publication must have publish_generated_columns = stored. Without it, UPDATE fails on a table with
// REPLICA IDENTITY FULL and a generated column.
func ReadShape(ctx context.Context, q outboxsql.Querier, name string, columns, key []string, geometry string, only map[string][]string,
	others ...string,
) (*changes.Shape, error) {
	r, s, err := describe(ctx, q, name, columns, key, geometry, only, others)
	if err != nil {
		return nil, err
	}
	if err := r.checkIdentity(s); err != nil {
		return nil, UnpreparedError{err}
	}
	if err := r.checkAccess(s); err != nil {
		return nil, UnpreparedError{err}
	}
	if r.Hidden {
		return nil, r.refuseWithSQL("row security may hide rows from role "+r.Role+", while the slot sends all of them", "ALTER ROLE "+r.Role+" BYPASSRLS;")
	}
	return s, nil
}

// describe is ReadShape without the checks of replica identity and privileges.
func describe(ctx context.Context, q outboxsql.Querier, name string, columns, key []string, geometry string, only map[string][]string,
	others []string,
) (*Relation, *changes.Shape, error) {
	r, err := ReadRelation(ctx, q, name)
	if errors.Is(err, outboxsql.ErrMissing) {
		return nil, nil, &slot.RefusedError{Check: "table " + name, Seen: "it does not exist", Fix: "create it, or correct tables[].table", Err: outboxsql.ErrMissing}
	}
	if err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(r.Ancestors, func(a string) bool { return slices.Contains(others, a) }); i >= 0 {
		return nil, nil, r.refuse("it is a partition of "+r.Ancestors[i]+", which is published too", "keep only one of them in the configuration")
	}
	if err := r.findEmpty(ctx, q); err != nil {
		return nil, nil, err
	}
	s, err := r.Shape(ctx, q, columns, key, geometry)
	if err != nil {
		return nil, nil, err
	}
	return r, s, r.Filter(ctx, q, s, only)
}

// findEmpty sets Empty of the partitions that may be unfit. While one is locked, the statistics decide.
// Unfit means unlogged, or without REPLICA IDENTITY FULL, which the checks may tolerate until the partition has a row. A partition that is itself
// partitioned holds no rows, so it is always Empty.
func (r *Relation) findEmpty(ctx context.Context, q outboxsql.Querier) error {
	var doubtful []uint32
	for i, p := range r.Parts[1:] {
		r.Parts[i+1].Empty = p.Kind == kindPartitioned
		mayBeUnfit := p.Unlogged || !p.Full
		if p.Kind == kindTable && p.Small && mayBeUnfit {
			doubtful = append(doubtful, p.OID)
		}
	}
	if doubtful == nil {
		return nil
	}
	empty, _, err := readEmpty(ctx, q, doubtful)
	if isLocked(err) {
		empty = doubtful
	} else if err != nil {
		return fmt.Errorf("read partitions of %s: %w", r.Name, err)
	}
	for i, p := range r.Parts {
		r.Parts[i].Empty = p.Empty || slices.Contains(empty, p.OID)
	}
	return nil
}

// Shape is ReadShape without the filter, and without the checks of replica identity and privileges.
func (r *Relation) Shape(ctx context.Context, q outboxsql.Querier, columns, key []string, geometry string) (*changes.Shape, error) {
	if len(key) == 0 && len(r.Keys) > 0 && r.Keys[0].Primary {
		key = r.Keys[0].Columns
	}
	if err := r.checkKind(); err != nil {
		return nil, err
	}

	// A problem with the geometry is reported after those with the columns and the key.
	place, geometryErr := r.chooseGeometry(geometry)
	if err := r.checkColumns(slices.Concat(key, columns, place)); err != nil {
		return nil, err
	}
	if err := r.checkKey(key); err != nil {
		return nil, err
	}
	if geometryErr != nil {
		return nil, geometryErr
	}

	s := &changes.Shape{Name: r.Name, OID: r.OID, Geometry: -1, Full: !slices.ContainsFunc(r.Parts, func(p Part) bool { return !p.Full })}
	for _, p := range r.Parts {
		s.Parts = append(s.Parts, p.OID)
		mayBeUnfit := p.Unlogged || len(place) > 0 || !covers(p.Identity, key)
		if p.isEmptyLeaf() && mayBeUnfit {
			s.Unfit = true
		}
	}

	var oids []uint32
	add := func(names []string) (at []int) {
		for _, name := range names {
			i := slices.IndexFunc(s.Columns, func(c changes.Column) bool { return c.Name == name })
			if i < 0 {
				i = len(oids)
				oids = append(oids, r.Column(name).Type)
				s.Columns = append(s.Columns, changes.Column{Name: name, TypeOID: oids[i]})
			}
			at = append(at, i)
		}
		return at
	}
	s.Key = add(key)
	s.Published = add(columns)
	if len(place) > 0 {
		s.Geometry = add(place)[0]
	}

	types, err := pgjson.ReadTypes(ctx, q, oids)
	for i, t := range types {
		s.Columns[i].Type = t
	}
	return s, err
}

// lockTimeout begins every fix that locks a table. The application's statements queue behind a lock that is waited for.
const lockTimeout = "SET lock_timeout = '2s';"

// UnpreparedError wraps the refusal of a table that lacks its replica identity or a grant.
type UnpreparedError struct{ error }

func (e UnpreparedError) Unwrap() error { return e.error }

func (r *Relation) refuse(seen, fix string) error {
	return &slot.RefusedError{Check: "table " + r.Name, Seen: seen, Fix: fix}
}

// refuseWithSQL is refuse for a fix that can be run as it is.
func (r *Relation) refuseWithSQL(seen, sql string) error {
	return &slot.RefusedError{Check: "table " + r.Name, Seen: seen, Fix: sql, FixIsSQL: true}
}

// alter returns the SQL that applies an action to quoted tables.
func alter(action string, tables ...string) string {
	return lockTimeout + " ALTER TABLE " + strings.Join(tables, " "+action+"; ALTER TABLE ") + " " + action + ";"
}

// checkKind refuses a relation whose changes the slot cannot send under one key. An unlogged partition passes while it is Empty.
func (r *Relation) checkKind() error {
	if r.Sharded {
		return r.refuse(pgcatalog.ShardedSeen, pgcatalog.ShardedFix)
	}
	if len(r.Children) > 0 {
		return r.refuse(r.Children[0]+" inherits from it, and no key is unique across both",
			"list the tables that inherit from it in tables instead; its own rows cannot be published")
	}
	for _, p := range r.Parts {
		switch {
		case p.Kind != kindTable && p.Kind != kindPartitioned:
			kind := cmp.Or(map[string]string{"v": "a view", "m": "a materialized view", "f": "a foreign table"}[p.Kind], "not a table")
			return r.refuse(p.Name+" is "+kind+", so the slot does not send its changes", "publish the tables that hold its rows")
		case p.Unlogged && !p.Empty:
			return r.refuseWithSQL(p.Name+" is unlogged, so its changes are not in the WAL", alter("SET LOGGED", p.Name))
		}
	}
	return nil
}

// chooseGeometry returns the column by which rows are routed, or none.
// name is tables[].geometry, in which "" selects the only such column, if there is one. The result has one element at most.
func (r *Relation) chooseGeometry(name string) ([]string, error) {
	all := r.Geometries()
	fix := "set tables[].geometry to " + strings.Join(append(slices.Clone(all), "none"), " or ")
	switch {
	case name == "none":
		return nil, nil
	case name == "" && len(all) > 1:
		return nil, r.refuse("it has several geometry columns", fix)
	case name == "":
		return all, nil
	case !slices.Contains(all, name):
		return nil, r.refuse("it has no geometry or geography column "+name, fix)
	}
	return []string{name}, nil
}

func (r *Relation) checkColumns(names []string) error {
	for _, name := range names {
		switch a := r.Column(name); {
		case a.Name == "":
			return r.refuse("it has no column "+name,
				"correct tables[].columns or tables[].key; it has "+strings.Join(r.Names(func(Attribute) bool { return true }), ", "))
		case a.Unsent:
			return r.refuse("column "+name+" is generated, and the slot does not send it",
				"publish the columns that it is computed from, and set tables[].geometry to none if it is the geometry; PostgreSQL 18 sends STORED columns")
		}
	}
	return nil
}

// covers reports whether all has every one of names.
func covers(all, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(all, name) })
}

// UsableKey returns the first of Keys that identifies every row at all times.
func (r *Relation) UsableKey() (key UniqueKey, found bool) {
	allowsNull := func(column string) bool { return !r.Column(column).NotNull }
	for _, k := range r.Keys {
		if !k.Deferrable && !slices.ContainsFunc(k.Columns, allowsNull) {
			return k, true
		}
	}
	return key, false
}

// checkKey refuses a key that does not identify one row at all times: it needs NOT NULL columns, and a unique index on exactly those.
func (r *Relation) checkKey(key []string) error {
	name := r.Parts[0].Name
	hasDefaultIdentity := len(r.Keys) > 0 && r.Keys[0].Primary && !r.Keys[0].Deferrable
	if r.isPartitioned() && !hasDefaultIdentity {
		return r.refuse("a new partition would have no replica identity, and its UPDATE would fail",
			"add a primary key that is not deferrable; it must contain the partition key, and writes fail if one of its columns is NULL")
	}

	if len(key) == 0 {
		column := "id"
		for r.Column(column).Name != "" {
			column = "row_" + column
		}
		or := "or make a primary key of columns that are unique and never NULL"
		if _, found := r.UsableKey(); found {
			or = "or set tables[].key"
		}
		return r.refuseWithSQL("it has no primary key", alter("ADD "+column+" bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", name)+" -- "+or)
	}
	for _, column := range key {
		if !r.Column(column).NotNull {
			return r.refuseWithSQL("key column "+column+" may be NULL", alter("ALTER "+pgquote.Idents(column)+" SET NOT NULL", name))
		}
	}

	seen := "has no unique index"
	for _, k := range r.Keys {
		if covers(key, k.Columns) && covers(k.Columns, key) {
			switch {
			case k.Deferrable:
				seen = "is deferrable, so two rows can have it at once"
			case k.Recollated:
				seen = "is unique only in another collation than that of its column, so a snapshot would skip rows"
			default:
				return nil
			}
		}
	}
	return r.refuseWithSQL(fmt.Sprintf("key (%s) %s", strings.Join(key, ", "), seen),
		alter("ADD UNIQUE ("+pgquote.Idents(key...)+")", name)+" -- if the application never repeats it, even within a statement")
}

// checkIdentity refuses a table if the replica identity of a part leaves out old values that events need: the key, the geometry, or a
// column of the filter. Of several such parts, it names the last.
func (r *Relation) checkIdentity(s *changes.Shape) error {
	key := s.KeyNames()
	seen := ""
	for _, p := range r.Parts {
		switch {
		case p.Full && r.NotFull != "":
			return r.refuse("with REPLICA IDENTITY FULL, UPDATE fails because of "+r.NotFull, "change that, or use the primary key as replica identity")
		case p.Full, p.Empty && len(p.Identity) > 0:
			// The old row is sent whole, or there is no row yet whose change could lack a value.
		case len(p.Identity) == 0:
			seen = p.Name + " has no replica identity, so UPDATE and DELETE fail while it is published"
		case !covers(p.Identity, key):
			seen = "the replica identity of " + p.Name + " does not include the key"
		case s.Geometry >= 0:
			seen = p.Name + " has a geometry and not REPLICA IDENTITY FULL, so a deleted row has no place"
		case s.NeedsOldRow() && (r.isPartitioned() || !covers(p.Identity, namesOf(s.Filtered()))):
			// The stream describes a partition like its table, so the partition's own identity does not help.
			seen = p.Name + " is filtered by a column outside its key and lacks REPLICA IDENTITY FULL, so a row that leaves the filter goes unnoticed"
		}
	}

	switch {
	case seen == "":
		return nil
	case r.keySuffices(s):
		return r.refuse(seen, "run the SQL of tidegate init --sql, which makes the key the replica identity")
	case r.NotFull != "":
		return r.refuse(seen, "first change "+r.NotFull+": with it, REPLICA IDENTITY FULL makes UPDATE fail")
	}
	return r.refuseWithSQL(seen, r.FullSQL()+" -- a new or recreated table needs the whole output of tidegate init --sql")
}

// keySuffices reports whether the table's key is preferred to FULL as its replica identity.
func (r *Relation) keySuffices(s *changes.Shape) bool {
	return r.PrefersKey && !s.NeedsOldRow() && !r.Parts[0].Full
}

// FullSQL returns the SQL that gives REPLICA IDENTITY FULL to the Parts that lack it.
func (r *Relation) FullSQL() string {
	var names []string
	for _, p := range r.Parts {
		if !p.Full {
			names = append(names, p.Name)
		}
	}
	return alter("REPLICA IDENTITY FULL", names...)
}

// checkAccess refuses a table for which the role lacks a grant. It reports only the first one.
func (r *Relation) checkAccess(s *changes.Shape) error {
	schema, _, _ := strings.Cut(r.Name, ".")
	useSchema := "GRANT USAGE ON SCHEMA " + pgquote.Ident(schema) + " TO " + r.Role + ";"
	if unreadable := slices.DeleteFunc(columnNames(s), func(name string) bool { return r.Column(name).Readable }); len(unreadable) > 0 {
		read := "SELECT"
		if slices.ContainsFunc(r.Columns, func(a Attribute) bool { return a.Readable }) { // the other columns may be private
			read += " (" + pgquote.Idents(unreadable...) + ")"
		}
		return r.refuseWithSQL("role "+r.Role+" may not read column "+unreadable[0], useSchema+" GRANT "+read+" ON "+r.Parts[0].Name+" TO "+r.Role+";")
	}
	if !r.UsesSchema {
		return r.refuseWithSQL("role "+r.Role+" may not use schema "+schema, useSchema)
	}
	for _, i := range s.Key { // without the operators of the key's type, a copy could skip rows
		if c := r.Column(s.Columns[i].Name); c.ClosedSchema != "" {
			return r.refuseWithSQL("role "+r.Role+" may not use schema "+c.ClosedSchema+", which has the type of key column "+c.Name,
				"GRANT USAGE ON SCHEMA "+c.ClosedSchema+" TO "+r.Role+";")
		}
	}
	return nil
}
