package setup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/slot"
)

// readSilence is how long the search of a database and the preview wait for an answer. Each table takes further round trips.
const readSilence = 30 * time.Second

// connectTimeout is the part of readSilence that a database gets to wake from a pause.
const connectTimeout = 20 * time.Second

// Database is what the search has found.
type Database struct {
	// Proposal is the answer to Options.Tables.
	detect.Proposal

	Name string
	// UserSuffix is what the URL's user name has after its role, such as ".b7x2", on a service that routes by that name.
	UserSuffix string
	Signs      detect.Signs
	Outboxes   []detect.Find
	Skipped    []detect.Skipped
	// Unasked names the outboxes that were found although only tables were asked for. Outboxes is then empty.
	Unasked []string
	// Schemas is Options.Schemas, with the name of the searching role in place of "$user".
	Schemas []string
	// ForeignSlots names the server's slots that a bridge of this database cannot read.
	ForeignSlots []string
	// OutboxNameTaken means that public.outbox exists, so tidegate migrate cannot create it.
	OutboxNameTaken bool
	// NeedsAdministrator means that Options.Role does not exist, and that the searching role may not create it.
	NeedsAdministrator bool
}

// readDatabase searches the database at Options.URL. Its error is an *exitcode.Error.
func readDatabase(ctx context.Context, o Options, former config.Former) (*Database, error) {
	if err := checkURL(o.URL); err != nil {
		return nil, err
	}

	o.Waits = o.Waits.Listening()
	ctx, cancel := o.Waits.WhileAnswered(ctx, readSilence)
	defer cancel()

	db, err := search(ctx, o, former)
	if err != nil {
		return nil, withExitCode(err)
	}
	return db, nil
}

func search(ctx context.Context, o Options, former config.Former) (*Database, error) {
	conn, err := connect(ctx, o.URL, o.Waits)
	if err != nil {
		return nil, err
	}
	defer conn.Close(context.WithoutCancel(ctx))

	db := &Database{Name: conn.Config().Database}
	var role string
	if err := conn.QueryRow(ctx, "SELECT session_user::text").Scan(&role); err != nil {
		return nil, err
	}
	db.UserSuffix = pgrole.Suffix(conn.Config().User, role)
	o.Role = strings.TrimSuffix(o.Role, db.UserSuffix)

	const needsAdministrator = `SELECT NOT (rolsuper OR rolcreaterole) AND NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = $1)
		FROM pg_catalog.pg_roles WHERE rolname = current_user`
	if o.Role != "" {
		if err := conn.QueryRow(ctx, needsAdministrator, o.Role).Scan(&db.NeedsAdministrator); err != nil {
			return nil, err
		}
	}

	if db.Signs, err = detect.ReadSigns(ctx, conn); err != nil {
		return nil, err
	}
	if db.Proposal, err = detect.Tables(ctx, conn, detect.Request{Tables: o.Tables, Outboxes: o.Outboxes, Role: o.Role, Former: former.Tables}); err != nil {
		return nil, err
	}
	if db.ForeignSlots, err = detect.ForeignSlots(ctx, conn); err != nil {
		return nil, err
	}

	if db.Schemas, err = resolveUserSchema(ctx, conn, o.Schemas); err != nil {
		return nil, err
	}
	wantsOnlyTables := len(o.Tables) > 0 && len(o.Outboxes) == 0
	if wantsOnlyTables {
		db.Unasked = unaskedOutboxes(ctx, conn, db)
		return db, nil
	}
	if db.Outboxes, db.Skipped, err = detect.Outboxes(ctx, conn, db.Schemas, o.Outboxes...); err != nil {
		return nil, err
	}

	const taken = "SELECT EXISTS (SELECT FROM pg_catalog.pg_class WHERE relname = 'outbox' AND relnamespace = to_regnamespace('public'))"
	if err := conn.QueryRow(ctx, taken).Scan(&db.OutboxNameTaken); err != nil {
		return nil, err
	}
	return db, nil
}

// unaskedOutboxes returns the outboxes that init takes without --table, except those that db.Proposal has or omits. The file does not
// depend on them, so a search that fails is no error.
func unaskedOutboxes(ctx context.Context, conn *pgx.Conn, db *Database) (names []string) {
	finds, _, _ := detect.Outboxes(ctx, conn, db.Schemas)
	finds, _ = detect.WithoutStores(finds, func(string) bool { return false })
	for _, outbox := range finds {
		isProposed := slices.ContainsFunc(db.Tables, func(t detect.Table) bool { return t.Name == outbox.Table })
		isOmitted := slices.ContainsFunc(db.Omitted, func(t detect.Omitted) bool { return t.Table == outbox.Table })
		if !isProposed && !isOmitted {
			names = append(names, outbox.Table)
		}
	}
	return names
}

// resolveUserSchema returns the schemas with the name of the connected role in place of config.UserSchema.
func resolveUserSchema(ctx context.Context, conn *pgx.Conn, schemas []string) ([]string, error) {
	schemas = slices.Clone(schemas)
	for i := range schemas {
		if schemas[i] != config.UserSchema {
			continue
		}
		if err := conn.QueryRow(ctx, "SELECT current_user::text").Scan(&schemas[i]); err != nil {
			return nil, err
		}
	}
	return schemas, nil
}

// connect connects without prepared statements, so that it also works through poolers.
func connect(ctx context.Context, url string, waits pgsession.Waits) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}

	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
	slot.SetUp(&c.Config, "tidegate_init")
	return waits.OpenSQL(ctx, c)
}

// withExitCode gives an error of the search its exit code and its hint.
func withExitCode(err error) error {
	if refused, is := errors.AsType[*slot.RefusedError](err); is {
		return usage(screen.Printable(refused.Error()), screen.Printable(refused.Fix))
	}
	if _, has := errors.AsType[*exitcode.Error](err); has {
		return err
	}
	return &exitcode.Error{Code: exitcode.Postgres, Err: pgsession.OneLine(err), Hint: errorpolicy.ConnectHint(err, "--url")}
}
