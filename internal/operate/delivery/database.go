package delivery

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// newPool returns the pool for the inbox's tables. It works through a pooler in transaction mode.
func (r *run) newPool(ctx context.Context) (*pgxpool.Pool, error) {
	pool, err := pgsession.OpenPool(ctx, func(c *pgxpool.Config) { c.MaxConns, c.BeforeConnect = deliver.Connections, r.logIn })
	if err != nil {
		return nil, usage(err)
	}
	return pool, nil
}

// logIn finds the credentials that work at present by connecting as every command does, and writes them to next.
//
// The pool's connections do not get the session settings of that one. Another client_encoding would change the stored ids of a
// consumer that began as a Go program.
func (r *run) logIn(ctx context.Context, next *pgx.ConnConfig) error {
	var current string
	at := r.source.Slot
	at.Login = func(ctx context.Context, url string, connect func(string) error) error {
		return r.source.Config.Login(ctx, url, func(url string) error {
			current = url
			return connect(url)
		})
	}
	trial, err := slot.ConnectSQL(ctx, at, "deliver")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, trial)

	plain, err := pgxpool.ParseConfig(current) // unlike pgx.ParseConfig, it accepts the parameters of a pool
	if err != nil {
		return errors.New("read the database's URL: a file that it names has changed")
	}
	tried := trial.Config()
	*next = *plain.ConnConfig
	next.DialFunc, next.ValidateConnect, next.ConnectTimeout = tried.DialFunc, tried.ValidateConnect, tried.ConnectTimeout
	if pgsession.Pooled(trial.PgConn()) {
		next.DefaultQueryExecMode = pgx.QueryExecModeExec
	}
	if next.RuntimeParams["application_name"] == "" {
		next.RuntimeParams["application_name"] = receiver.DeliverSession
	}
	return nil
}

// tablesSQL returns the role, how many of the tables that every consumer needs exist, and whether the optional table and column do.
const tablesSQL = `SELECT current_user, count(*) FILTER (WHERE relname <> 'sharing'), count(*) FILTER (WHERE relname = 'sharing') > 0, ` + receiver.HasWaitingSQL + `
	FROM pg_class WHERE relnamespace = to_regnamespace('tidegate_inbox') AND relname IN ('reader', 'active', 'processed', 'parked', 'sharing')`

// prepareTables makes sure that the tables exist. A role that may only use them can pass --create-tables too.
// The table sharing is required only with partitions, and the column that shows waits never. --create-tables adds both if the role may.
func (r *run) prepareTables(ctx context.Context, pool *pgxpool.Pool) error {
	var role string
	var needed int
	var canShare, showsWaits bool
	if err := pool.QueryRow(ctx, tablesSQL).Scan(&role, &needed, &canShare, &showsWaits); err != nil {
		return r.explainDatabase(ctx, pool, err)
	}
	exist := needed == 4 && (canShare || r.Inbox.Partitions == 0)

	switch {
	case exist && showsWaits && canShare:
		return nil
	case !r.CreateTables && !exist:
		return missingTables(errors.New("the database lacks the tables of the schema tidegate_inbox"), "add --create-tables. Or, in a migration, run")
	case r.CreateTables:
		err := deliver.CreateTables(ctx, pool, r.source.Log)
		if !pgerr.Is(err, pgerr.InsufficientPrivilege) {
			return err
		}
		if !exist {
			return r.refuseCreation(ctx, pool, fmt.Errorf("role %s may not %w", role, err))
		}
	}

	if !showsWaits {
		r.source.Log.Info("tidegate consumers will not show why events wait", "hint", "as the tables' owner, run: "+receiver.AddWaitingSQL)
	}
	return nil
}

// creationSQL selects who has to grant what, so that the role may create the tables. It returns NULL if no grant is missing.
const creationSQL = `SELECT string_agg(format('as %s, run: GRANT %s TO %I;', owner::regrole, what, current_user), ' ') FROM (
	SELECT datdba, format('CREATE ON DATABASE %I', datname) FROM pg_database
		WHERE datname = current_database() AND NOT has_database_privilege(oid, 'CREATE')
	UNION ALL
	SELECT nspowner, 'USAGE, CREATE ON SCHEMA tidegate_inbox' FROM pg_namespace
		WHERE nspname = 'tidegate_inbox' AND NOT (has_schema_privilege(oid, 'USAGE') AND has_schema_privilege(oid, 'CREATE'))) AS missing (owner, what)`

// refuseCreation returns the error for a role that may not create the tables.
func (r *run) refuseCreation(ctx context.Context, pool *pgxpool.Pool, err error) error {
	var grants string
	if pool.QueryRow(ctx, creationSQL).Scan(&grants) != nil {
		return missingTables(err, "as the owner of the schema tidegate_inbox, run")
	}

	return missingTables(err, r.unlessBridgeRole(grants+" it can be revoked once the tables exist. Or, in a migration, run"))
}

// unlessBridgeRole returns advice that grants to the role. If that may be the bridge's, another role is advised first.
func (r *run) unlessBridgeRole(advice string) string {
	if r.HasOwnRole {
		return advice
	}
	return "give --inbox-url the role of your application. If this is that role: " + advice
}

func missingTables(err error, advice string) error {
	return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("deliver: %w", err), Hint: advice + " the output of tidegate deliver --print-schema"}
}

// explain adds an exit code and advice to an error of the inbox. An error that comes neither from PostgreSQL nor from a closed connection to
// NATS counts as one of the flags.
func (r *run) explain(ctx context.Context, pool *pgxpool.Pool, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrConnectionClosed):
		return &exitcode.Error{Code: exitcode.NATS, Err: fmt.Errorf("deliver: %w", nats.ErrConnectionClosed), Hint: "check the credentials for NATS, and start again"}
	case pgerr.Code(err) != "":
		return errorpolicy.ToExit(r.explainDatabase(ctx, pool, err))
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: inFlags(err)}
}

// explainDatabase adds the statements for a missing grant or table.
func (r *run) explainDatabase(ctx context.Context, pool *pgxpool.Pool, err error) error {
	server, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}

	var role string
	switch server.Code {
	case "42P01", "3F000", "42703": // no such table, schema or column
		return missingTables(server, "add --create-tables. Or, in a migration, run")
	case pgerr.InsufficientPrivilege:
		if pool.QueryRow(ctx, "SELECT current_user").Scan(&role) != nil { // the role may not connect
			return err
		}
		to := " TO " + pgquote.Ident(role) + ";"
		return &exitcode.Error{
			Code: exitcode.Postgres, Err: fmt.Errorf("deliver: role %s may not use the schema tidegate_inbox: %w", role, server),
			Hint: r.unlessBridgeRole("as the schema's owner, run: GRANT USAGE ON SCHEMA tidegate_inbox" + to +
				" GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA tidegate_inbox" + to),
		}
	}
	return err
}
