package migrations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Capture describes the triggers that write an outbox row for each changed row of a table, for changes by any client.
type Capture struct {
	Table string // schema.table, or a table of the search_path; without quotes
	// Columns lists the columns of the payload. "name=column" renames one there. If there are none, the table is one of features:
	// the outbox refers to its rows.
	Columns       []string
	Outbox        string   // default: public.outbox, of features public.feature_outbox
	AggregateType string   // default: the table's name. Only with Columns
	ID            []string // the columns of the aggregate's id; default: the primary key. Only with Columns
	Version       string   // the column of the aggregate's version; default: none, of features version
	SchemaVersion int      // of the payload; 0 is 1. Only with Columns

	// Waits applies to the connection.
	Waits pgsession.Waits
}

// Captured reports what Create and Remove did.
type Captured struct {
	Table     string `json:"table"`     // schema.table
	Outbox    string `json:"outbox"`    // schema.table; "" if the triggers were removed
	Changed   bool   `json:"changed"`   // false: there was nothing to remove, or no partition without triggers
	Published int64  `json:"published"` // changes that waited in tidegate.uncaptured, and whose events are in the outbox now
	Waiting   int64  `json:"waiting"`   // changes that wait there still
	Warning   string `json:"warning,omitempty"`
}

// CaptureError reports why a table cannot be captured.
type CaptureError struct {
	Reason string
	Hint   string // what to do
}

func (e *CaptureError) Error() string { return e.Reason }

func refuse(hint, format string, args ...any) error {
	return &CaptureError{Reason: fmt.Sprintf(format, args...), Hint: hint}
}

// lockTimeout limits how long writers of the table can queue behind a trigger that waits for its lock.
const lockTimeout = "SET LOCAL lock_timeout = '3s';\n"

// Create creates the triggers, or replaces what they write if they exist.
// In the same transaction, it writes the events of the table's changes that wait in tidegate.uncaptured. The result means nothing after an
// error.
func (c Capture) Create(ctx context.Context, conn string) (*Captured, error) {
	var r *Captured
	err := c.withTable(ctx, conn, func(db *pgx.Conn, t *table) error {
		s, err := c.script(ctx, db, t)
		if err != nil {
			return err
		}
		if err := refuseClosedSchema(ctx, db, t.owner); err != nil {
			return err
		}
		if err := s.checkMayWrite(ctx, db); err != nil {
			return err
		}

		r = &Captured{Table: t.name, Outbox: s.outbox.name, Changed: true, Warning: strings.Join(s.warnings, "; ")}
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, lockTimeout+s.create(), pgx.QueryExecModeSimpleProtocol); err != nil {
				return fmt.Errorf("capture %s: %w", t.name, err)
			}

			if _, err := tx.Exec(ctx, s.check(), pgx.QueryExecModeSimpleProtocol); err != nil {
				return fmt.Errorf("capture %s: %w", t.name, err)
			}

			before, err := t.waiting(ctx, tx)
			if err != nil || before == 0 {
				return err
			}
			if _, err := tx.Exec(ctx, s.publishWaiting(), pgx.QueryExecModeSimpleProtocol); err != nil {
				return fmt.Errorf("write events of %s that wait in %s: %w", t.name, uncaptured, err)
			}
			r.Waiting, err = t.waiting(ctx, tx)
			r.Published = before - r.Waiting
			return err
		})
	})
	return r, err
}

// warning returns what can go wrong with the table's own triggers, or "".
func (t *table) warning() string {
	if len(t.afterRow) == 0 {
		return ""
	}
	return fmt.Sprintf("events come in the wrong order if an AFTER ROW trigger changes %s itself: check %s, and use a BEFORE trigger for that",
		t.name, strings.Join(t.afterRow, ", "))
}

// waiting returns how many changes of the table and its partitions wait in tidegate.uncaptured.
func (t *table) waiting(ctx context.Context, db interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
},
) (n int64, err error) {
	if err = db.QueryRow(ctx, "SELECT count(*) FROM "+uncaptured+" WHERE "+t.waitingCondition()).Scan(&n); err != nil {
		return 0, fmt.Errorf("read %s: %w", uncaptured, err)
	}
	return n, nil
}

// SQL returns what Create would run.
func (c Capture) SQL(ctx context.Context, conn string) (sql string, err error) {
	err = c.withTable(ctx, conn, func(db *pgx.Conn, t *table) error {
		s, err := c.script(ctx, db, t)
		if err == nil {
			sql = "BEGIN;\n" + lockTimeout + s.create() + "\n" + s.publishWaiting() + "COMMIT;\n"
			for _, warning := range s.warnings {
				sql = pgquote.Comment("Warning: "+warning) + "\n" + sql
			}
			sql = pgquote.ScriptHead + sql
		}
		return err
	})
	return sql, err
}

// Remove drops the triggers of a table. Events that they have written stay.
func (c Capture) Remove(ctx context.Context, conn string) (*Captured, error) {
	var r *Captured
	err := c.withTable(ctx, conn, func(db *pgx.Conn, t *table) error {
		r = &Captured{Table: t.name, Changed: t.hasFunction}
		if !r.Changed {
			return nil
		}
		if _, err := db.Exec(ctx, t.removeSQL(), pgx.QueryExecModeSimpleProtocol); err != nil {
			return fmt.Errorf("remove triggers of %s: %w", t.name, err)
		}
		var err error
		r.Waiting, err = t.waiting(ctx, db)
		return err
	})
	return r, err
}

// RemoveSQL returns what Remove would run.
func (c Capture) RemoveSQL(ctx context.Context, conn string) (sql string, err error) {
	err = c.withTable(ctx, conn, func(_ *pgx.Conn, t *table) error {
		sql = pgquote.ScriptHead + t.removeSQL()
		return nil
	})
	return sql, err
}

// withTable connects, waits until no other migration runs, reads c.Table from the catalog, and calls do.
// Behind a pooler, do begins inside the transaction of the lock, and releases the lock if it commits. withTable commits what is left open.
func (c Capture) withTable(ctx context.Context, conn string, do func(*pgx.Conn, *table) error) error {
	config, err := parse(conn, c.Waits)
	if err != nil {
		return err
	}
	db, err := c.Waits.OpenSQL(ctx, config)
	if err != nil {
		return err
	}
	defer db.Close(context.WithoutCancel(ctx))
	if err := lock(ctx, db, nil); err != nil {
		return err
	}
	if err := refuseNewer(ctx, db); err != nil {
		return err
	}
	t, err := readTable(ctx, db, c.Table)
	if err != nil {
		return err
	}
	if err := do(db, t); err != nil {
		return err
	}
	return commit(ctx, db)
}

// script checks table and outbox against the options, and returns what is needed to write the SQL.
// It changes nothing in the database. c keeps the options as they were given, and the result has them with their defaults.
func (c Capture) script(ctx context.Context, db *pgx.Conn, t *table) (*captureScript, error) {
	if err := t.capturable(); err != nil {
		return nil, err
	}
	gis, err := postGIS(ctx, db)
	if err != nil {
		return nil, err
	}

	s := &captureScript{Capture: c, table: t, gis: gis, features: len(c.Columns) == 0}
	s.SchemaVersion = cmp.Or(s.SchemaVersion, 1)
	if s.AggregateType == "" {
		_, s.AggregateType, _ = strings.Cut(t.name, ".")
	}
	needs := []string{"aggregate_type", "aggregate_id", "event_type", "payload"}
	s.Outbox = cmp.Or(s.Outbox, "public.outbox")
	if s.features {
		if s.geometry, err = c.geometry(t); err != nil {
			return nil, err
		}
		needs = []string{"feature_id", "feature_version", "event_type"}
		if c.Outbox == "" {
			s.Outbox = "public.feature_outbox"
		}
		if c.Version == "" {
			s.Version = "version"
		}
	}

	if s.missing, err = missingObjects(ctx, db, s.features); err != nil {
		return nil, err
	}
	if err := s.checkColumns(); err != nil {
		return nil, err
	}

	s.outbox, err = readTable(ctx, db, s.Outbox)
	var unknown *CaptureError
	if errors.As(err, &unknown) {
		return nil, refuse("run tidegate migrate up, or name your own outbox with --outbox", "there is no outbox %s", s.Outbox)
	}
	if err != nil {
		return nil, err
	}
	if s.outbox.oid == t.oid {
		return nil, refuse("name a table that the application writes", "%s is the outbox itself", t.name)
	}
	if s.tenant, err = tenantOf(t, s.outbox); err != nil {
		return nil, err
	}
	if err := s.checkOutbox(needs); err != nil {
		return nil, err
	}

	if s.writesPlaces() {
		s.missing += t.ensurePlace()
	}
	return s, s.checkOthers(ctx, db)
}

// geometry returns the column that makes a table one of features.
// Of several spatial columns, that is the first. It refuses AggregateType and ID, so c must not have its defaults yet.
func (c Capture) geometry(t *table) (string, error) {
	i := slices.IndexFunc(t.columns, func(c *tableColumn) bool { return c.Spatial })
	switch {
	case i < 0:
		return "", refuse("name the columns of the payload: --columns a,b,c", "%s has no geometry column", t.name)
	case c.AggregateType != "" || len(c.ID) > 0:
		return "", refuse("name the columns of the payload with --columns, or leave out --aggregate-type and --id",
			"events of features have the features table's name and key")
	}
	return t.columns[i].Name, nil
}

// checkColumns reports columns of the table that are missing or cannot be used.
func (s *captureScript) checkColumns() error {
	names := slices.Clone(s.ID)
	for _, field := range s.Columns {
		_, column := s.field(field)
		names = append(names, column)
	}

	for _, name := range names {
		c := s.table.column(name)
		switch {
		case c == nil:
			return refuse("it has "+s.table.columnNames(), "%s has no column %s", s.table.name, name)
		case c.Spatial:
			return refuse("leave it out, or capture the table without --columns: the bridge then publishes the geometry as GeoJSON",
				"column %s of %s is a geometry, which PostgreSQL cannot always convert to JSON", name, s.table.name)
		case c.JSON && !slices.Contains(s.ID, name):
			jsonb := "jsonb"
			if c.Array {
				jsonb += "[]"
			}
			return refuse(fmt.Sprintf("ALTER TABLE %s ALTER COLUMN %s TYPE %s, or leave it out", s.table.ident(), pgquote.Ident(name), jsonb),
				"column %s of %s has type json, whose values jsonb cannot always hold", name, s.table.name)
		case !c.NotNull && slices.Contains(s.ID, name):
			return refuse("choose columns that are NOT NULL", "column %s of %s can be NULL, so it cannot identify an aggregate", name, s.table.name)
		}
	}

	if s.Version == "" {
		return nil
	}
	if c := s.table.column(s.Version); c == nil || !c.Integer {
		hint := "name an integer column with --version-column"
		if c == nil {
			hint += ", or add one: ALTER TABLE " + s.table.ident() + " ADD COLUMN " + pgquote.Ident(s.Version) + " integer NOT NULL DEFAULT 1"
		}
		return refuse(hint, "%s has no integer column %s for the version", s.table.name, s.Version)
	}
	return nil
}

// checkOutbox reports columns of the outbox that are missing, or that the triggers would have to fill in.
func (s *captureScript) checkOutbox(needs []string) error {
	for _, name := range needs {
		if s.outbox.column(name) == nil {
			return refuse("capture writes to outboxes with the columns of tidegate migrate up: "+strings.Join(needs, ", "),
				"outbox %s has no column %s", s.outbox.name, name)
		}
	}
	for _, c := range s.outbox.columns {
		if c.NotNull && !c.Default && c != s.tenant.column && !slices.ContainsFunc(s.values(), func(v value) bool { return v.column == c.Name }) {
			return refuse(s.unfilledHint(c), "column %s of outbox %s needs a value, and has no default", c.Name, s.outbox.name)
		}
	}
	return nil
}

// missingObjects returns the SQL that creates what the triggers use in the schema tidegate, as far as it is missing.
func missingObjects(ctx context.Context, db *pgx.Conn, features bool) (string, error) {
	var hasSchema, hasTable, hasPlace bool
	err := db.QueryRow(ctx, "SELECT to_regnamespace($1) IS NOT NULL, to_regclass($2) IS NOT NULL, to_regproc('tidegate.previous_place') IS NOT NULL", Schema, uncaptured).
		Scan(&hasSchema, &hasTable, &hasPlace)
	if err != nil {
		return "", fmt.Errorf("look for schema %s: %w", Schema, err)
	}
	sql := ""
	if !hasSchema {
		sql += createSchema + openSchema
	}
	for _, m := range All() {
		addsTable := m.Name == "uncaptured" && !hasTable
		addsPlace := m.Name == "previous_place" && features && !hasPlace
		if addsTable || addsPlace {
			text, err := m.sql()
			if err != nil {
				return "", err
			}
			sql += text
		}
	}
	return sql, nil
}
