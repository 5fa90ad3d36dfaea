package remove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/slot"
)

// connectBoth connects as the administrator and as the bridge, and checks that both reach one database. If a reset has locked the
// bridge's role out, the administrator stands in for it. r.sql is then r.admin, and only the addresses in the URLs can be compared. After an
// error, the caller closes what was opened.
func (r *Removal) connectBoth(ctx context.Context) error {
	admin, adminErr := pgconn.ParseConfig(r.adminURL)
	bridge, bridgeErr := pgconn.ParseConfig(r.source.Config.Postgres.URL)
	if adminErr != nil || bridgeErr != nil { // their texts may hold a password
		return refusal(config.PostgresForm, "--admin-url or postgres.url cannot be read")
	}
	if r.inheritsPassword(admin, bridge) {
		return refusal("write the administrator's password into --admin-url", "--admin-url has no password, and PGPASSWORD holds that of the bridge")
	}
	r.role = pgrole.OfConfig(bridge)

	var err error
	withoutBridgeLogin := slot.Config{URL: r.adminURL, Slot: "admin", Waits: r.source.Slot.Waits, Logger: r.source.Log}
	if r.admin, err = source.ConnectPrimary(ctx, withoutBridgeLogin, "remove"); err != nil {
		return explainAdminLogin(err)
	}

	if r.sql, err = r.source.ConnectSQL(ctx, "remove"); err == nil {
		r.role = pgrole.OfSession(r.sql.PgConn(), bridge)
		return r.checkSameDatabase(ctx)
	}
	if _, refused := errors.AsType[*pgconn.PgError](err); !refused || !r.isLockedOut(ctx) {
		return err
	}
	if address(admin) != address(bridge) {
		return refusal("write host, port and database as in postgres.url",
			"--admin-url names %s, and postgres.url names %s, where role %s cannot log in to compare them", address(admin), address(bridge), r.role)
	}
	r.sql = r.admin
	return nil
}

// inheritsPassword reports whether the environment would give the bridge's password to another role.
func (r *Removal) inheritsPassword(admin, bridge *pgconn.Config) bool {
	inherited := os.Getenv("PGPASSWORD")
	bare, _ := config.WithoutPasswords(r.adminURL)
	if inherited == "" || bare != r.adminURL || admin.User == bridge.User {
		return false
	}
	p := r.source.Config.Postgres
	return len(p.PasswordCommand) == 0 && inherited == cmp.Or(p.Password, bridge.Password)
}

func explainAdminLogin(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	hint := errorpolicy.ConnectHint(err, "--admin-url")
	if pg, refused := errors.AsType[*pgconn.PgError](pgsession.Decisive(err)); refused {
		err = pg
		hint = "check the role, its password and the database in --admin-url. If the database was dropped, first let your ORM create it"
	}
	return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("remove: connect to --admin-url: %w", err), Hint: hint}
}

func address(c *pgconn.Config) string {
	return fmt.Sprintf("database %q at %s:%d", cmp.Or(c.Database, c.User), c.Host, c.Port)
}

// isLockedOut reports whether the bridge's role is certainly gone, or may not connect to the database.
func (r *Removal) isLockedOut(ctx context.Context) (out bool) {
	const query = "SELECT NOT EXISTS (SELECT FROM pg_roles WHERE rolname = $1 AND has_database_privilege(oid, current_database(), 'CONNECT'))"
	err := r.admin.QueryRow(ctx, query, r.role).Scan(&out)
	return err == nil && out
}

// checkSameDatabase returns an error unless r.admin and r.sql lead to one database of one running server.
func (r *Removal) checkSameDatabase(ctx context.Context) error {
	admin, err := owner.Read(ctx, r.admin)
	if err != nil {
		return err
	}
	bridge, err := owner.Read(ctx, r.sql)
	if err != nil || admin.Is(&bridge) {
		return err
	}
	return refusal("check --admin-url, and --config", "--admin-url leads to database %q at %s, but postgres.url to database %q at %s",
		admin.Database, admin.Address, bridge.Database, bridge.Address)
}
