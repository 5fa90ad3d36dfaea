package slot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Catalog describes a publication, and the tables that it must yield, as PostgreSQL's catalog had them at one
// moment. Catalog rows are identified by OID and xmin, so something that was altered and altered back still differs.
type Catalog struct {
	// LSN and At were read just before the catalog, At from the server's clock. Every alteration
	// that committed before LSN is visible here, unless Open returns true.
	LSN decoder.LSN
	At  time.Time
	// OldestXID is a transaction ID, with its epoch. All lower ones had ended before LSN.
	OldestXID uint64
	// SynchronousNames is synchronous_standby_names, as it was after LSN.
	SynchronousNames string
	// ColumnsVersion changes with the columns of the tables. Like the two fields above, it is neither compared nor part of the JSON.
	ColumnsVersion string
	// FeaturesVersion changes with the features' publication and its tables, and is not stored either. It is empty without that publication.
	FeaturesVersion string
	// Features holds the tables of features by their names: see ReadFeatures. It is part of the JSON, but is not compared.
	Features map[string]FeatureTable
	// Removed holds dropped tables that are no longer wanted, while the slot may have rows of them, or such rows are parked. The caller sets it:
	// see FindRemoved. It is part of the JSON, but is not compared.
	Removed Dropped

	// name is the name of the publication.
	name        string
	publication catalogRow
	tables      map[string]*catalogTable
	// open is set if the xmax of one of the rows is a transaction in progress.
	open bool
	// ended lists the rows whose xmax is a committed transaction, each with that xmax.
	ended []string
}

// catalogRow identifies one version of a catalog row. Its oid is 0 if the row does not exist.
type catalogRow struct {
	oid  uint32
	xmin string
}

// remote stands for the persistence of a foreign partition, and of a table that Citus distributes.
const remote = "remote"

// excepted stands for the persistence of a table that FOR ALL TABLES EXCEPT leaves out. Like an unlogged one, it keeps no trace of that.
const excepted = "excepted"

type catalogTable struct {
	oid uint32
	// persistence holds the relpersistence of the table, and of those partitions that are not permanent.
	persistence string
	// children lists the OIDs of the table's child tables. It is "0" if there are none now, but were some since the last ANALYZE. It is
	// "" if there were none.
	children string
	// covers holds the catalog rows that put the table in the publication: its own, a partitioned parent's, or a schema's.
	covers map[uint32]catalogRow
	// droppedBefore is Drop.Before, or 0 if the table exists. The other fields of a dropped table are as it last had them.
	droppedBefore decoder.LSN
}

// Open reports whether a transaction that alters one of the rows may be in progress, or was when the catalog was read.
// Its commit may already be in the WAL before LSN, and still be invisible because it waits for a disk or a standby.
//
// before is an earlier Catalog of the same server, or nil. A row that had the same committed xmax
// then was only locked, not altered.
func (c *Catalog) Open(before *Catalog) bool {
	if c.open {
		return true
	}
	return slices.ContainsFunc(c.ended, func(e string) bool { return before == nil || !slices.Contains(before.ended, e) })
}

// Equal reports whether everything that Compare checks is unchanged.
func (c *Catalog) Equal(o *Catalog) bool {
	if c.name != o.name || c.publication != o.publication || len(c.tables) != len(o.tables) {
		return false
	}
	for name, t := range c.tables {
		other := o.tables[name]
		if other == nil || !t.equal(other) {
			return false
		}
	}
	return true
}

// equal reports whether o is the same table, stores its rows in the same way, and is published by the same catalog rows.
func (t *catalogTable) equal(o *catalogTable) bool {
	sameStorage := t.persistence == o.persistence && t.children == o.children
	return t.oid == o.oid && t.droppedBefore == o.droppedBefore && sameStorage && maps.Equal(t.covers, o.covers)
}

// Recreated reports whether each table of c has been replaced by another of its name. c may be nil.
func (c *Catalog) Recreated(now *Catalog) bool {
	if c == nil || len(c.tables) == 0 {
		return false
	}
	for name, was := range c.tables {
		if is := now.tables[name]; is == nil || is.oid == was.oid {
			return false
		}
	}
	return true
}

// Compare returns a *DriftError if rows may have been missing from the stream between c and now,
// although EnsurePublication finds nothing to fix. Other tables may come and go. Changes that do not
// affect the publication are not drift either: indexes, statistics, vacuum, privileges, columns. Only the first difference is reported.
func (c *Catalog) Compare(now *Catalog) error {
	drift := func(table, seen string) error {
		object := "publication " + now.name
		if table != "" {
			object = "table " + table
		}
		return &DriftError{Object: object, Seen: seen, Fix: "leave the publication as it is now", Tables: c.namesOr(table)}
	}

	switch {
	case now.name != c.name:
		return drift("", "it replaces publication "+c.name+"; whether it published every row before that is unknown")
	case now.publication.oid != c.publication.oid:
		return drift("", "it was dropped and recreated")
	case now.publication != c.publication:
		return drift("", "it was altered; it publishes every row now, but may have omitted rows before (a mere change of its owner looks the same)")
	}

	for _, name := range c.Names() {
		was, is := c.tables[name], now.tables[name]
		switch {
		case is == nil || is.oid != was.oid || was.droppedBefore != 0 && is.droppedBefore == 0:
			return drift(name, "it was replaced: dropped or renamed, then recreated")
		case is.persistence != was.persistence && strings.Contains(was.persistence+is.persistence, excepted):
			return drift(name, "the EXCEPT clause of publication "+now.name+" left it out for a time")
		case is.persistence != was.persistence && strings.Contains(was.persistence+is.persistence, remote):
			return drift(name, "it had a foreign partition, or Citus distributed it")
		case is.persistence != was.persistence:
			return drift(name, "it, or a partition of it, is unlogged, or was for a time")
		case is.children != "" && is.children != was.children:
			return drift(name, "another table inherited from it for a time; that table's rows were not published, and are stored only there")
		case len(was.covers) > 0 && !is.keeps(was):
			return drift(name, "publication "+now.name+" was altered: the table was removed and added again, or its row filter or column list changed")
		}
	}
	return nil
}

// keeps reports whether at least one of the catalog rows by which the publication included the table is unchanged.
func (t *catalogTable) keeps(was *catalogTable) bool {
	for oid, cover := range was.covers {
		if t.covers[oid] == cover {
			return true
		}
	}
	return false
}

// Names returns the names of the tables, sorted.
func (c *Catalog) Names() []string { return slices.Sorted(maps.Keys(c.tables)) }

// HasOID reports whether a table is among its tables, under any name.
func (c *Catalog) HasOID(oid uint32) bool {
	return slices.ContainsFunc(c.Names(), func(name string) bool { return c.tables[name].oid == oid })
}

// namesOr returns only the given table, or all tables if it is empty.
func (c *Catalog) namesOr(only string) []string {
	if only != "" {
		return []string{only}
	}
	return c.Names()
}

// ReadCatalog reads the catalog. It reads the WAL position first, in a statement of its own, and
// then all rows in one snapshot. So a change that committed before LSN is either visible, or its
// transaction's ID is in the xmax of the row that it replaces. Any role may call it.
func ReadCatalog(ctx context.Context, conn *pgx.Conn, publication string, tables []string) (*Catalog, error) {
	c, err := readCatalog(ctx, conn, publication, tables)
	if err != nil {
		return nil, named("read the catalog of publication "+publication, classify(err, Config{Publication: publication}))
	}
	return c, nil
}

func readCatalog(ctx context.Context, conn *pgx.Conn, publication string, tables []string) (*Catalog, error) {
	c := &Catalog{name: publication, tables: map[string]*catalogTable{}}
	var batch pgx.Batch
	batch.Queue(`SELECT pg_current_wal_insert_lsn()::text, clock_timestamp(), pg_snapshot_xmin(pg_current_snapshot())::text::bigint`).QueryRow(func(row pgx.Row) error {
		var lsn string
		err := row.Scan(&lsn, &c.At, &c.OldestXID)
		if err == nil {
			c.LSN, err = decoder.ParseLSN(lsn)
		}
		return err
	})
	query := catalogSQL(conn, publication, tables)
	if err := pgsession.KeepPlan(ctx, conn, query); err != nil {
		return nil, err
	}
	batch.Queue(query).Query(c.take)
	return c, pgsession.SendBatch(ctx, conn, &batch)
}

// catalogSQL returns the query for the server's version. Publications can include schemas from PostgreSQL 15 on.
// The names are constants, so that one plan serves each read.
func catalogSQL(conn *pgx.Conn, publication string, tables []string) string {
	var schemas, names []string
	for _, table := range tables {
		schema, name, _ := strings.Cut(table, ".")
		schemas = append(schemas, pgquote.Literal(schema))
		names = append(names, pgquote.Literal(name))
	}

	sharded := pgcatalog.Sharded("wanted.oid")
	omitted := pgcatalog.Excepted("pub", "wanted.oid")
	bySchema := catalogSchemas
	if major := majorVersion(conn.PgConn()); major > 0 && major < 15 {
		bySchema = ""
	}
	return fmt.Sprintf(catalogQuery, pgquote.Literal(publication), strings.Join(schemas, ", "), strings.Join(names, ", "), sharded, omitted, bySchema)
}

// catalogQuery selects the rows with their versions. If a transaction has replaced, deleted or locked a row, or tried to,
// xmax holds its ID. The query asks the server for the outcome of that transaction, because the ID may be a subtransaction's.
const catalogQuery = `
WITH RECURSIVE pub AS (
	SELECT oid, xmin, xmax, puballtables FROM pg_publication WHERE pubname = %s
), wanted AS (
	SELECT w.schema || '.' || w.name AS name, c.oid, c.xmax, c.relpersistence, c.relnamespace, c.relkind = 'r' AND c.relhassubclass AS inherited
	  FROM unnest(ARRAY[%s]::text[], ARRAY[%s]::text[]) AS w(schema, name)
	  JOIN pg_namespace n ON n.nspname = w.schema
	  JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = w.name
), roots AS (
	SELECT name, oid, relnamespace FROM wanted
	UNION
	SELECT r.name, c.oid, c.relnamespace
	  FROM roots r JOIN pg_inherits i ON i.inhrelid = r.oid JOIN pg_class c ON c.oid = i.inhparent AND c.relkind = 'p'
), parts AS (
	SELECT w.name, w.oid FROM wanted w JOIN pg_class c ON c.oid = w.oid AND c.relkind = 'p'
	UNION
	SELECT p.name, i.inhrelid FROM parts p JOIN pg_inherits i ON i.inhparent = p.oid
), seen AS (
	SELECT 'publication' AS kind, '' AS name, oid, xmin, xmax, '' AS detail FROM pub
	UNION ALL
	SELECT 'standbys', '', 0::oid, '0', '0', current_setting('synchronous_standby_names')
	UNION ALL
	SELECT 'columns', name, oid, '0', '0', ARRAY(SELECT a.xmin FROM pg_attribute a WHERE a.attrelid = wanted.oid AND a.attnum > 0 ORDER BY a.attnum)::text FROM wanted
	UNION ALL
	SELECT 'table', name, oid, '0', xmax, relpersistence::text FROM wanted
	UNION ALL
	SELECT 'children', name, oid, '0', '0', coalesce((SELECT string_agg(inhrelid::text, ' ' ORDER BY inhrelid) FROM pg_inherits WHERE inhparent = wanted.oid), '0')
	  FROM wanted WHERE inherited
	UNION ALL
	SELECT 'part', p.name, c.oid, '0', '0', CASE c.relkind WHEN 'f' THEN '` + remote + `' ELSE c.relpersistence::text END
	  FROM parts p JOIN pg_class c USING (oid) WHERE c.relpersistence <> 'p' OR c.relkind = 'f'
	UNION ALL
	SELECT 'part', name, oid, '0', '0', '` + remote + `' FROM wanted WHERE %s
	UNION ALL
	SELECT 'part', name, wanted.oid, '0', '0', '` + excepted + `' FROM wanted, pub WHERE %s
	UNION ALL
	SELECT 'cover', r.name, pr.oid, pr.xmin, pr.xmax, ''
	  FROM roots r JOIN pg_publication_rel pr ON pr.prrelid = r.oid JOIN pub ON pub.oid = pr.prpubid AND NOT pub.puballtables %s
)
SELECT kind, name, oid, xmin::text, xmax::text, detail,
       CASE WHEN xmax::text = '0' THEN '' ELSE coalesce(pg_xact_status((base - ((base - xmax::text::bigint) & 4294967295))::text::xid8), '') END
  FROM seen, (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483647 AS base) AS horizon
 ORDER BY kind, name, oid`

const catalogSchemas = `
	UNION ALL
	SELECT 'cover', r.name, pn.oid, pn.xmin, pn.xmax, ''
	  FROM roots r JOIN pg_publication_namespace pn ON pn.pnnspid = r.relnamespace JOIN pub ON pub.oid = pn.pnpubid`

// take stores the rows of the query in c.
func (c *Catalog) take(rows pgx.Rows) error {
	var (
		kind, name, xmin, xmax, detail, status string
		oid                                    uint32
	)
	_, err := pgx.ForEachRow(rows, []any{&kind, &name, &oid, &xmin, &xmax, &detail, &status}, func() error {
		t := c.tables[name]
		if t == nil && name != "" {
			t = &catalogTable{covers: map[uint32]catalogRow{}}
			c.tables[name] = t
		}

		switch kind {
		case "publication":
			c.publication = catalogRow{oid, xmin}
		case "standbys":
			c.SynchronousNames = detail
		case "columns":
			c.ColumnsVersion += detail
		case "table":
			t.oid = oid
			t.persistence += detail
		case "children":
			t.children = detail
		case "part":
			t.persistence += fmt.Sprintf(" %d:%s", oid, detail)
		case "cover":
			t.covers[oid] = catalogRow{oid, xmin}
		}

		switch status {
		case "in progress":
			c.open = true
		case "committed":
			// The row is still visible. So the transaction only locked it, or committed after our snapshot.
			c.ended = append(c.ended, fmt.Sprintf("%s %d %s", kind, oid, xmax))
		}
		return nil
	})
	return err
}
