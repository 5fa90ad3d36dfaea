package lookup

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// ErrNoPostGIS is wrapped by the error of a look-up in a database without that extension.
var ErrNoPostGIS = errors.New("the database has no PostGIS")

// ErrNoTable is wrapped by the error of a look-up in a table that does not exist.
var ErrNoTable = errors.New("the table does not exist")

// catalog is what the statements need from the server's catalog.
type catalog struct {
	postgis string // quoted schema of the PostGIS extension
	layer   layer  // zero for given geometries
	// oneByOne is the FROM item with which no row depends on another.
	oneByOne string
}

// describe reads from the catalog what the statements for q need. The error names what is missing.
func (s *session) describe(ctx context.Context, q statementKey) (catalog, error) {
	var c catalog
	t := q.table
	var err error
	c.postgis, err = s.queryText(ctx, `SELECT pg_catalog.quote_ident(n.nspname) FROM pg_catalog.pg_extension AS e
		JOIN pg_catalog.pg_namespace AS n ON n.oid = e.extnamespace WHERE e.extname = 'postgis'`)
	if err != nil {
		return c, err
	}
	if c.postgis == "" {
		return c, &exitcode.Error{
			Code: exitcode.Postgres,
			Err:  fmt.Errorf("look up %s: %w", t.Table, ErrNoPostGIS),
			Hint: "run in that database: CREATE EXTENSION postgis",
		}
	}

	if q.given {
		c.oneByOne = given
		return c, nil
	}

	for _, column := range append([]string{t.Geom, t.Version}, t.Properties...) {
		if column == "" {
			continue
		}
		if _, err = s.columnType(ctx, t, column); err != nil {
			return c, err
		}
	}

	c.layer = layer{Table: t}
	for _, column := range t.ID {
		keyType, err := s.columnType(ctx, t, column)
		if err != nil {
			return c, err
		}
		equals, err := s.equalsOperator(ctx, keyType)
		if err != nil {
			return c, err
		}
		c.layer.keyTypes = append(c.layer.keyTypes, keyType)
		c.layer.equals = append(c.layer.equals, equals)
	}
	c.oneByOne = c.layer.oneByOne("$1", "$2")
	return c, nil
}

// equalsOperator returns the operator = of a type, with its schema if that is outside the search path and the role may use it.
func (s *session) equalsOperator(ctx context.Context, kind string) (string, error) {
	return s.queryText(ctx, `SELECT CASE WHEN pg_catalog.has_schema_privilege(hidden, 'USAGE')
		THEN pg_catalog.format('OPERATOR(%s.=)', hidden::pg_catalog.regnamespace) ELSE '=' END
		FROM (SELECT `+pgcompare.HiddenSchema("$1::text::pg_catalog.regtype::oid")+` AS hidden) AS found`, kind)
}

func (s *session) columnType(ctx context.Context, t *Table, column string) (string, error) {
	kind, err := s.queryText(ctx, `SELECT pg_catalog.format_type(a.atttypid, -1) FROM pg_catalog.pg_attribute AS a
		WHERE a.attrelid = pg_catalog.to_regclass($1) AND a.attname = $2 AND a.attnum > 0 AND NOT a.attisdropped`,
		pgquote.Table(t.Table), column)
	if err != nil {
		return "", err
	}
	if kind != "" {
		return kind, nil
	}
	table, err := s.queryText(ctx, "SELECT pg_catalog.to_regclass($1)::text", pgquote.Table(t.Table))
	if err != nil {
		return "", err
	}
	drift := &exitcode.Error{Code: exitcode.Drift, Hint: "correct feature." +
		"table, .id, .version, .geometry and .properties of the outbox in the configuration, or restore the table"}
	if table == "" {
		drift.Err = fmt.Errorf("look up %s: %w", t.Table, ErrNoTable)
	} else {
		drift.Err = fmt.Errorf("look up %s: column %q does not exist", t.Table, column)
	}
	return "", drift
}

// lockHolder returns which process has locked the table that was last queried; "" if that is unknown.
func (s *session) lockHolder(ctx context.Context) string {
	if s == nil || s.asked == nil {
		return ""
	}
	holders, err := s.queryText(ctx, `SELECT string_agg(DISTINCT l.pid::text, ', ') FROM pg_catalog.pg_locks AS l
		JOIN pg_catalog.pg_database AS d ON d.oid = l.database AND d.datname = pg_catalog.current_database()
		WHERE l.relation = pg_catalog.to_regclass($1) AND l.mode = 'AccessExclusiveLock' AND l.granted`, pgquote.Table(s.asked.Table))
	if err != nil || holders == "" {
		return ""
	}
	return fmt.Sprintf(": %s is locked by pid %s", s.asked.Table, holders)
}

func invisible(xid uint32) string {
	return fmt.Sprintf("commit of xid %d is not visible yet", xid)
}

// whyInvisible returns why other sessions cannot see a commit yet, as far as is known. Without pg_monitor, a role reads null
// for what the sessions of other roles wait for.
func (s *session) whyInvisible(ctx context.Context, xid uint32) string {
	cause := invisible(xid)
	wait, err := s.queryText(ctx, `SELECT a.wait_event FROM pg_catalog.pg_stat_activity AS a
		WHERE a.backend_xid::text = $1 AND a.wait_event IS NOT NULL`, fmt.Sprint(xid))
	switch {
	case err != nil:
		return cause
	case wait == "SyncRep":
		return fmt.Sprintf("commit of xid %d waits for a synchronous standby", xid)
	case wait != "":
		return cause + ": it waits for " + wait
	}
	names, err := s.queryText(ctx, "SELECT pg_catalog.current_setting('synchronous_standby_names')")
	if err != nil || names == "" {
		return cause
	}
	return cause + ": it may wait for a synchronous standby"
}
