package migrations

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// ErrNewer reports that the database has a migration that this program does not know. Nothing was changed.
var ErrNewer = errors.New("a newer tidegate has migrated this database")

// newest returns the highest version that this program knows.
func newest() int64 {
	all := All()
	return all[len(all)-1].Version
}

// refuseNewer returns ErrNewer if an unknown migration is recorded. A role that may not read the versions passes: it cannot migrate, but
// may capture its own tables.
func refuseNewer(ctx context.Context, conn *pgx.Conn) error {
	applied, err := appliedAt(ctx, conn)
	if pg := (*pgconn.PgError)(nil); errors.As(err, &pg) && pg.Code == "42501" { // insufficient_privilege
		if conn.PgConn().TxStatus() == 'I' {
			return nil
		}
		if _, err := conn.Exec(ctx, "ROLLBACK"); err != nil { // behind a pooler, the error has aborted the transaction of the lock
			return err
		}
		return lock(ctx, conn, nil)
	}
	var highest int64
	for version := range applied {
		highest = max(highest, version)
	}
	if highest > newest() {
		return fmt.Errorf("%w: %s has version %d, and this program knows versions up to %d", ErrNewer, versionTable, highest, newest())
	}
	return err
}

// refuseNewerSQL returns a statement that fails if an unknown migration is recorded. Each transaction of a script needs it, because psql
// continues after an error.
func refuseNewerSQL() string {
	body := fmt.Sprintf(" BEGIN IF EXISTS (SELECT FROM %s WHERE is_applied AND version_id > %d) THEN\n"+
		"    RAISE %s USING HINT = 'Use the script of the newer tidegate.'; END IF; END ", versionTable, newest(), pgquote.Literal(ErrNewer.Error()))
	return "DO " + pgquote.Dollar("", body) + ";\n"
}
