package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// comparisonConnections counts the connection that holds the snapshot, and the one that sees later commits.
const comparisonConnections = 2

// WithinConnectionLimit runs a command that compares rows, and may publish them. If that gets too few connections to PostgreSQL, it ends within
// a minute, with an *exitcode.Error that says how many it needs. run must connect with the configuration that it gets.
func WithinConnectionLimit(ctx context.Context, cfg *config.Config, run func(context.Context, *config.Config) error) error {
	err := cfg.Waits.UntilCrowded(ctx, func(ctx context.Context, waits pgsession.Waits) error { return run(ctx, cfg.With(waits)) })
	crowded, ok := errors.AsType[*pgsession.CrowdedError](err)
	if !ok {
		return err
	}
	needs := comparisonConnections + relay.CommandConnections(cfg)
	return &exitcode.Error{
		Code: exitcode.Postgres,
		Err:  crowded,
		Hint: fmt.Sprintf("this command needs up to %d connections of its own. Raise the connection limit, and run it again. %s",
			needs, raiseLimit(ctx, cfg, crowded, needs)),
	}
}

// raiseLimit says how to allow more connections. All limits have the same SQLSTATE, and only the refusing routine tells them apart.
func raiseLimit(ctx context.Context, cfg *config.Config, err error, by int) string {
	refusal, isRefused := errors.AsType[*pgconn.PgError](err)
	attempt, isAttempt := errors.AsType[*pgconn.ConnectError](err)
	if !isRefused || !isAttempt {
		return fmt.Sprintf("Add %d to the size of the pooler's pool, or set postgres.url to the server itself", by)
	}

	var kind, name, query string
	switch refusal.Routine {
	case "InitializeSessionUserId":
		kind, name = "ROLE", pgrole.OfConfig(attempt.Config)
		query = "SELECT rolconnlimit FROM pg_roles WHERE rolname = $1"
	case "CheckMyDatabase":
		kind, name = "DATABASE", cmp.Or(attempt.Config.Database, attempt.Config.User)
		query = "SELECT datconnlimit FROM pg_database WHERE datname = $1"
	case "":
		return fmt.Sprintf("Let the pooler accept %d more clients, or set postgres.url to the server itself", by)
	default:
		return fmt.Sprintf("Add %d to max_connections, or to max_wal_senders if the error names that; or stop other clients meanwhile", by)
	}

	alter := "ALTER " + kind + " " + pgquote.Ident(name) + " CONNECTION LIMIT"
	if limit := readLimit(ctx, cfg, query, name); limit >= 0 {
		return fmt.Sprintf("As an administrator, run: %s %d", alter, limit+by)
	}
	// A bridge with its monitor needs at most twice as many as a command.
	return fmt.Sprintf("If only one bridge and its monitor share the limit, run as an administrator: %s %d", alter, 3*by)
}

// readLimit returns the present limit, or -1 if it cannot be read, as when others hold all connections.
func readLimit(ctx context.Context, cfg *config.Config, query, name string) int {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	limit := -1
	_ = cfg.Waits.UntilCrowded(ctx, func(ctx context.Context, waits pgsession.Waits) error { // the server may still count the command's connections
		sql, err := source.ConnectPrimary(ctx, source.SlotConfig(cfg.With(waits), slog.New(slog.DiscardHandler)), "setup")
		if err != nil {
			return err
		}
		defer source.CloseSQL(ctx, sql)
		return sql.QueryRow(ctx, query, name).Scan(&limit)
	})
	return limit
}
