// Package migrations creates the tables that tidegate provides: the outboxes, an example table of features, and the table of
// applied migrations in schema tidegate. It adds missing columns to the outboxes of an earlier release, and changes no other existing
// table. It has no down migrations: tables with an application's rows must be dropped by hand.
//
// Only [Up], with its [Options], its [Result] and its errors, is promised to stay from one release to the next.
package migrations

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

//go:embed sql/*.sql
var files embed.FS

const (
	// Schema is the schema of tidegate's own table.
	Schema = "tidegate"
	// VersionTable records which migrations were applied. Only migrations write it.
	VersionTable = Schema + ".schema_version"

	schema       = Schema
	versionTable = VersionTable

	// lockID is the advisory lock that every migration of a database takes: "tidegate" in ASCII.
	lockID = 0x7469646567617465
)

// ErrNoPostGIS reports that the database lacks PostGIS although it is required.
var ErrNoPostGIS = errors.New("extension postgis is not installed in this database")

// CreatePostGISError wraps the failure to create the extension.
type CreatePostGISError struct{ error }

func (e CreatePostGISError) Unwrap() error { return e.error }

// Migration is one migration file.
type Migration struct {
	Version int64
	Name    string
	PostGIS bool // requires the extension
}

// All returns the migrations in order.
func All() []Migration {
	names, err := fs.Glob(files, "sql/*.sql")
	if err != nil {
		panic(err) // the pattern is a constant
	}
	var all []Migration
	for _, path := range names {
		number, name, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(path, "sql/"), ".sql"), "_")
		version, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			panic(fmt.Errorf("migration %s: %w", path, err)) // the file names are embedded and tested
		}
		name, needs := strings.CutSuffix(name, "_postgis")
		all = append(all, Migration{Version: version, Name: name, PostGIS: needs})
	}
	return all
}

func (m Migration) path() string {
	suffix := ""
	if m.PostGIS {
		suffix = "_postgis"
	}
	return fmt.Sprintf("sql/%05d_%s%s.sql", m.Version, m.Name, suffix)
}

// Options control how Up treats PostGIS and new outboxes. If neither PostGIS option is set, migrations that need the extension are
// skipped until it is installed.
type Options struct {
	CreatePostGIS  bool // install the extension if it is missing
	RequirePostGIS bool // if it is missing, fail with ErrNoPostGIS before anything is changed

	Partition string // Daily or Hourly: partition the outboxes that are created; "": do not

	// Waiting is called if another session is migrating and this one has to wait. It may be nil.
	Waiting func()
}

// Result reports what Up did.
type Result struct {
	Applied []Migration
	Waiting []Migration // skipped, because they need PostGIS
	Kept    []string    // notices about tables, indexes and functions that existed already and were not changed
}

// Up applies all pending migrations to the database of conn. It may run any number of times, and in several processes at once:
// they run one after the other, and later ones find nothing to do. It creates again what a reset has dropped. It returns ErrNewer
// for a database whose tables a later release has changed.
//
// After an error, the steps that were committed stay. The Result then lists them, or is nil if none was begun.
func Up(ctx context.Context, conn string, o Options) (*Result, error) {
	var r Result
	config, err := parse(conn, pgsession.Unlimited())
	if err != nil {
		return nil, err
	}
	applying := false
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if applying && n.Code == "42P07" { // duplicate_table
			r.Kept = append(r.Kept, n.Message)
		}
	}

	db, err := pgsession.Unlimited().OpenSQL(ctx, config)
	if err != nil {
		return nil, err
	}
	// Closing the connection releases the lock, even if the server is gone.
	defer db.Close(context.WithoutCancel(ctx))
	if err := lock(ctx, db, o.Waiting); err != nil {
		return nil, err
	}

	// The preparations are committed with the first step, so a role that may not migrate leaves nothing behind.
	if err := begin(ctx, db); err != nil {
		return nil, err
	}
	gis, err := prepare(ctx, db, o)
	if err != nil {
		return nil, withGrants(ctx, db, err)
	}
	before, err := outboxes(ctx, db)
	if err != nil {
		return nil, err
	}
	if err := forgetUndone(ctx, db, o.RequirePostGIS); err != nil {
		return nil, withGrants(ctx, db, err)
	}

	err = r.completeFormat1(ctx, db)
	applying = true
	if err == nil {
		err = r.apply(ctx, db, gis)
	}

	_, found := before["outbox"]
	created := slices.ContainsFunc(r.Applied, func(m Migration) bool { return m.Version == outboxVersion })
	if err == nil && !found && !created {
		r.Kept = append(r.Kept, "there is no table public.outbox, which seems to have been renamed or moved; tidegate migrate sql --plain prints a new one")
	}

	if err == nil && o.Partition != "" {
		err = r.partition(ctx, db, o.Partition, before)
	}
	if err == nil {
		err = commit(ctx, db)
	}
	return &r, withGrants(ctx, db, err)
}

// connectTimeout is long enough for a database that wakes from a pause. After it, the next host of the connection string is tried.
const connectTimeout = 2 * time.Minute

// parse parses a connection string for the sessions of a migration. If it names several hosts, the primary is used.
func parse(conn string, waits pgsession.Waits) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(conn)
	if err != nil {
		return nil, err
	}

	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, waits.Answer, connectTimeout)
	slot.SetUp(&config.Config, "tidegate_migrate")
	config.DefaultQueryExecMode = pgx.QueryExecModeExec // a pooler would keep prepared statements
	if config.ValidateConnect == nil {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	}
	return config, nil
}

// lock waits until no other migration runs, and takes the lock. A direct connection keeps it until it is closed. Behind a pooler only a
// transaction can hold the lock, so it begins one, and any commit or rollback releases the lock: see endStep. waiting may be nil.
func lock(ctx context.Context, conn *pgx.Conn, waiting func()) error {
	kind := "advisory_lock($1)"
	if pgsession.Pooled(conn.PgConn()) {
		kind = "advisory_xact_lock($1)"
		if _, err := conn.Exec(ctx, "BEGIN"); err != nil {
			return fmt.Errorf("take migration lock: %w", err)
		}
	}
	var free bool
	if err := conn.QueryRow(ctx, "SELECT pg_try_"+kind, int64(lockID)).Scan(&free); err != nil {
		return fmt.Errorf("take migration lock: %w", err)
	}
	if free {
		return nil
	}
	if waiting != nil {
		waiting()
	}
	if _, err := conn.Exec(ctx, "SELECT pg_"+kind, int64(lockID)); err != nil {
		return fmt.Errorf("wait for another migration: %w", err)
	}
	return nil
}

// prepare creates what the migrations need. It returns the schema of PostGIS, or "" if that is not installed.
func prepare(ctx context.Context, conn *pgx.Conn, o Options) (gis string, err error) {
	if err := refuseNewer(ctx, conn); err != nil {
		return "", err
	}
	if o.CreatePostGIS {
		if _, err := conn.Exec(ctx, "CREATE EXTENSION IF NOT EXISTS postgis"); err != nil {
			return "", CreatePostGISError{fmt.Errorf("create extension postgis: %w", err)}
		}
	}
	if gis, err = postGIS(ctx, conn); err != nil {
		return "", err
	}
	if gis == "" && o.RequirePostGIS {
		return "", ErrNoPostGIS
	}
	return gis, prepareVersions(ctx, conn)
}

// prepareVersions creates the schema and the version table if they are missing. If they exist, no CREATE privilege is needed.
func prepareVersions(ctx context.Context, conn *pgx.Conn) error {
	var hasSchema, hasTable bool
	err := conn.QueryRow(ctx, "SELECT to_regnamespace($1) IS NOT NULL, to_regclass($2) IS NOT NULL", schema, versionTable).Scan(&hasSchema, &hasTable)
	if err != nil {
		return fmt.Errorf("look for %s: %w", versionTable, err)
	}
	if !hasSchema {
		if _, err := conn.Exec(ctx, createSchema); err != nil {
			return fmt.Errorf("create schema %s: %w", schema, err)
		}
	}
	if !hasTable {
		if err := refuseClosedSchema(ctx, conn, ""); err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, createVersionTable+recordVersionSQL(0)); err != nil {
			return fmt.Errorf("create table %s: %w", versionTable, err)
		}
	}
	return nil
}

func postGIS(ctx context.Context, conn *pgx.Conn) (schema string, err error) {
	const query = `SELECT n.nspname FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace WHERE e.extname = 'postgis'`
	err = conn.QueryRow(ctx, query).Scan(&schema)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look for extension postgis: %w", err)
	}
	return schema, nil
}

// searchPath returns a search_path that includes the schema of PostGIS.
func searchPath(gis string) string {
	if gis == "" || gis == "public" {
		return "public"
	}
	return "public, " + pgquote.Ident(gis)
}
