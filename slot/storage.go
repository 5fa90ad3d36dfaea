package slot

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// storage says where a table keeps its rows. Its fields are in the order of storageQuery.
type storage struct {
	Table string
	// Kind and Persistence are relkind and relpersistence, or "" if the table does not exist.
	Kind, Persistence string
	// Children lists the tables that inherit from it, other than partitions.
	Children []string
	// Unlogged and Foreign name the first such partition, or are "".
	Unlogged, Foreign string
	Sharded           bool
	// Pollable means that all foreign partitions use postgres_fdw.
	Pollable bool
}

// storageQuery selects the storage of each of the tables $1, in their order. It takes no lock on them.
var storageQuery = `SELECT named.name, coalesce(root.relkind::text, ''), coalesce(root.relpersistence::text, ''),
		ARRAY(SELECT n.nspname || '.' || c.relname FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE i.inhparent = root.oid AND root.relkind = 'r' ORDER BY 1),
		parts.*
	FROM unnest($1::text[]) WITH ORDINALITY AS named (name, place) LEFT JOIN pg_class root ON root.oid = (` + pgcatalog.OIDOfNamed + `),
	LATERAL (SELECT coalesce(min(n.nspname || '.' || c.relname) FILTER (WHERE c.relpersistence <> 'p'), '') AS unlogged,
			coalesce(min(n.nspname || '.' || c.relname) FILTER (WHERE c.relkind = 'f'), '') AS elsewhere,
			coalesce(bool_or(` + pgcatalog.Sharded("c.oid") + `), false) AS sharded,
			coalesce(bool_and((SELECT w.fdwname = 'postgres_fdw' FROM pg_foreign_table f JOIN pg_foreign_server s ON s.oid = f.ftserver
				JOIN pg_foreign_data_wrapper w ON w.oid = s.srvfdw WHERE f.ftrelid = c.oid)), false) AS pollable
		FROM pg_class c, LATERAL (SELECT nspname FROM pg_namespace WHERE oid = c.relnamespace OFFSET 0) n
		WHERE c.oid = ANY (ARRAY(` + pgcatalog.Parts("root.oid") + `))) AS parts
	ORDER BY named.place`

// checkTables returns a *RefusedError for the first table that no publication can contain. Outboxes are also refused if a publication would
// omit some of their rows.
func checkTables(ctx context.Context, conn *pgx.Conn, tables []string, areOutboxes bool) error {
	if len(tables) == 0 {
		return nil
	}
	rows, _ := conn.Query(ctx, storageQuery, tables) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[storage])
	if err != nil {
		return err
	}

	for _, s := range all {
		err := s.checkLogged()
		if err == nil && areOutboxes {
			err = s.checkOwnRows()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// refuseTable returns the *RefusedError for a table.
func refuseTable(table, seen, fix string) *RefusedError {
	return &RefusedError{Check: "table " + table, Seen: seen, Fix: fix, Table: table}
}

// checkLogged refuses anything but a table whose rows all reach the WAL.
func (s storage) checkLogged() error {
	refuse := func(seen, fix string) error { return refuseTable(s.Table, seen, fix) }
	unlogged := func(seen, part string) error {
		e := refuseTable(s.Table, seen, "ALTER TABLE "+pgquote.Table(part)+" SET LOGGED")
		e.FixIsSQL = true
		return e
	}
	switch {
	case s.Kind == "":
		return refuse("it does not exist", "create it (tidegate migrate up --url OWNER_URL), correct its name in outboxes, or remove it there if it is gone for good")
	case s.Kind != "r" && s.Kind != "p":
		return refuse("it is no table", "name the table itself in outboxes")
	case s.Persistence == "u":
		return unlogged("it is unlogged: its rows never reach the WAL", s.Table)
	case s.Persistence != "p":
		return refuse("it is temporary", "name a permanent table in outboxes")
	case s.Kind == "p" && s.Unlogged != "":
		return unlogged("its partition "+s.Unlogged+" is unlogged: rows in it never reach the WAL", s.Unlogged)
	}
	return nil
}

// checkOwnRows refuses a table that keeps rows in child tables, in shards or in foreign partitions. A query of the table returns those rows, but
// the stream has them under other names, or not at all. Local partitions are no problem: their rows have the root's name.
func (s storage) checkOwnRows() error {
	switch {
	case len(s.Children) > 0:
		return refuseTable(s.Table, "tables inherit from it, and rows in them are not published: "+strings.Join(s.Children, ", "),
			"read it with source.kind: poll, which includes those rows; or list the tables that inherit from it instead; or drop them if they are empty and unused")
	case s.Sharded:
		return refuseTable(s.Table, pgcatalog.ShardedSeen, pgcatalog.ShardedFix)
	case s.Foreign == "":
		return nil
	}

	fix := "replace " + s.Foreign + " with a partition on this server, and insert its unpublished rows, however old, into the outbox again"
	if s.Pollable {
		// A switch from a slot would mark the omitted rows as published. Polling marks by ctid, which the partitions of a remote table share.
		fix += " (a source that has never run can use source.kind: poll instead, unless the remote table has partitions itself)"
	}
	return refuseTable(s.Table, "its partition "+s.Foreign+" is a foreign table: rows in it never reach this database's slot", fix)
}
