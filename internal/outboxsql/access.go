package outboxsql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

// marked returns the columns that Finish sets.
func (s Spec) marked() []string {
	if s.Published.At != "" {
		return []string{s.MarkColumn(), s.Published.At}
	}
	return []string{s.MarkColumn()}
}

// ToFinish returns the privileges with which a poller marks or deletes published rows.
func (s Spec) ToFinish() (needs []privilege.Need) {
	if !s.Marks {
		return []privilege.Need{{Privilege: "DELETE", Table: s.Name}}
	}
	for _, column := range s.marked() {
		needs = append(needs, privilege.Need{Privilege: "UPDATE", Table: s.Name, Column: column})
	}
	return needs
}

// Access is what the connected role may do with a polled table, and whether the table has the index of unpublished rows.
type Access struct {
	Role                                string
	Reads, Writes, RowSecurity, Indexed bool
	// FindsPending means that another index leads to the unpublished rows, although not in their order.
	FindsPending bool
	// Unhashable names a column of the aggregate's id if no index can have its hash. The statements then create an index without it, and
	// there are none if that exists. Indexed stays false.
	Unhashable string
	// CreateIndex holds the statements that create the index.
	CreateIndex []string
	// CommentIndex may follow CreateIndex. It is "" if PostgreSQL chooses the name, or if the index makes no migration fail.
	CommentIndex string
	// AddIndex holds statements that create the index at any later time: they let PostgreSQL choose the name, and do not wait long for a lock.
	AddIndex []string
}

// ReadAccess reads the catalog. order is the Columns of the table's Order, or a column that is yet to be added. It must not be empty. CreateIndex and
// AddIndex are filled even if the index exists, so check Indexed first.
func ReadAccess(ctx context.Context, q Querier, t *Table, order ...string) (Access, error) {
	// Nearly always every condition fits, and one query is enough.
	a, conditions, err := readAccess(ctx, q, t, t.Aggregate().partitionField(), order, nil)
	if err != nil {
		return a, err
	}
	unfit, err := unfitConditions(ctx, q, t, conditions)
	if err == nil && len(unfit) > 0 {
		a, _, err = readAccess(ctx, q, t, t.Aggregate().partitionField(), order, unfit)
	}
	if err != nil || a.Indexed {
		return a, err
	}

	if a.Unhashable != "" {
		unhashed, _, err := readAccess(ctx, q, t, event.Field{}, order, unfit)
		if err != nil {
			return a, err
		}
		if unhashed.Indexed {
			unhashed = Access{}
		}
		a.CreateIndex = unhashed.CreateIndex
		a.CommentIndex = unhashed.CommentIndex
		a.AddIndex = unhashed.AddIndex
	}

	others, err := ReadIndexes(ctx, q, t.Name, t.MarkColumn())
	a.FindsPending = t.findsPending(others, unfit)
	return a, err
}

// readAccess is ReadAccess without FindsPending, for an index that begins with the hash of id, which may be empty.
// No index counts whose condition is among unfit. It also returns the results of conditionsOf.
func readAccess(ctx context.Context, q Querier, t *Table, id event.Field, order, unfit []string) (a Access, conditions []string, err error) {
	writes := "has_table_privilege(c.oid, 'DELETE')"
	if t.Marks {
		writes = "has_table_privilege(c.oid, 'UPDATE') OR ARRAY[" + List(t.marked(), Literal) + `] <@ ARRAY(SELECT a.attname::text
   FROM pg_attribute a WHERE a.attrelid = c.oid AND NOT a.attisdropped AND has_column_privilege(c.oid, a.attnum, 'UPDATE'))`
	}
	index := pendingIndexOf(t.Spec)
	const first = "($3::text[])[1]"
	hashed := hashes(first, Literal(ifNull(id)))
	if len(id.Columns) > 0 {
		hashed = hashesAll(id.Columns)
	}
	indexed := func(oid string) string {
		return index.existsOn(oid, first, hashed, "$4::text", "ARRAY["+List(unfit, Literal)+"]::text[]")
	}
	var (
		partitioned, nameTaken bool
		children               []string // tables that inherit from it and lack the index, quoted
		large                  []string // partitions that lack the index, quoted
	)
	schema, name, _ := strings.Cut(t.Name, ".")
	err = q.QueryRow(ctx, `SELECT current_user::text, has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'), `+writes+`, row_security_active(c.oid),
 `+indexed("c.oid")+`, ARRAY(SELECT (pg_identify_object('pg_class'::regclass, child.oid, 0)).identity
   FROM (SELECT oid FROM pg_class WHERE c.relkind = 'r' AND relkind = 'r' AND oid <> c.oid AND oid IN (`+pgcatalog.Parts("c.oid")+`) OFFSET 0) child
   WHERE NOT `+indexed("child.oid")+`), c.relkind = 'p', EXISTS (SELECT FROM pg_class x WHERE x.relnamespace = n.oid AND x.relname = $5),
 ARRAY(SELECT (pg_identify_object('pg_class'::regclass, l.relid, 0)).identity FROM pg_partition_tree(c.oid) l
   WHERE l.level > 0 AND pg_relation_size(l.relid) > `+smallBytes+` AND NOT `+indexed("l.relid")+`), ARRAY(`+index.conditionsOf("c.oid")+`),
 coalesce((SELECT min(attname::text) FROM pg_attribute JOIN pg_type y ON y.oid = atttypid WHERE attrelid = c.oid AND attname = ANY ($3::text[]) AND `+hasUnstableText+`), '')
 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2`, schema, name, id.Reads(), order[0], index.name()).
		Scan(&a.Role, &a.Reads, &a.Writes, &a.RowSecurity, &a.Indexed, &children, &partitioned, &nameTaken, &large, &conditions, &a.Unhashable)
	if err != nil {
		return a, nil, fmt.Errorf("read privileges on %s: %w", t.Name, err)
	}
	keys := index.keys(id, List(order, t.types().sortKey), t.markKind())
	for _, leaf := range slices.Concat(children, large) { // a partitioned table refuses CONCURRENTLY, but adopts the indexes that its partitions have
		a.CreateIndex = append(a.CreateIndex, "CREATE INDEX CONCURRENTLY ON "+leaf+keys)
	}
	a.AddIndex = slices.Clone(a.CreateIndex)
	if !a.Indexed || len(children) == 0 {
		a.CreateIndex = append(a.CreateIndex, index.create(keys, !partitioned, !nameTaken))
		if !nameTaken && (len(id.Reads()) > 0 || t.MarkColumn() != "") {
			a.CommentIndex = "COMMENT ON INDEX " + ident(schema) + "." + ident(index.name()) + " IS " + Literal(indexComment)
		}
		add := index.create(keys, !partitioned, false)
		if partitioned {
			add = withLockTimeout(add)
		}
		a.AddIndex = append(a.AddIndex, add)
	}
	a.Indexed = a.Indexed && len(children) == 0
	return a, conditions, nil
}
