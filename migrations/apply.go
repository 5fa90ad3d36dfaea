package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// apply applies the pending migrations that the database supports, each in one transaction. They may run out of order, because those
// that need PostGIS may be older than applied ones. gis is the schema of PostGIS, or "". If no transaction is open, the statements of one Exec
// form one. The caller commits what is open at the end.
func (r *Result) apply(ctx context.Context, conn *pgx.Conn, gis string) error {
	for _, m := range All() {
		if m.PostGIS && gis == "" {
			r.Waiting = append(r.Waiting, m)
			continue
		}
		due, err := r.due(ctx, conn, m)
		if err != nil {
			return err
		}
		if !due {
			continue
		}

		sql, err := m.sql()
		if err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, lockTimeout+"SET LOCAL search_path = "+searchPath(gis)+";\n"+sql+m.recordSQL()); err != nil {
			return fmt.Errorf("apply migration %s: %w", m.Name, err)
		}

		leftOut, err := m.evaluate(ctx, conn, m.leftOutSQL())
		if err != nil {
			return err
		}
		if err := endStep(ctx, conn); err != nil {
			return err
		}
		if !leftOut { // otherwise its notice is in Kept
			r.Applied = append(r.Applied, m)
		}
	}
	return nil
}

// due reports whether a migration is to run now. One whose objects exist is only recorded: they may belong to another role.
// due writes that record itself. It reads the versions at each call, because another migration may have run since endStep. For a migration that
// only defines a function, the catalog decides, and not the record.
func (r *Result) due(ctx context.Context, conn *pgx.Conn, m Migration) (bool, error) {
	applied, err := appliedAt(ctx, conn)
	if err != nil {
		return false, err
	}
	if _, recorded := applied[m.Version]; recorded && !m.onlyDefinesFunction() {
		return false, nil
	}
	installed, err := m.evaluate(ctx, conn, m.installedSQL())
	switch {
	case err != nil, installed && m.onlyDefinesFunction():
		return false, err
	case installed:
		if _, err := conn.Exec(ctx, recordVersionSQL(m.Version)); err != nil {
			return false, fmt.Errorf("record migration %s: %w", m.Name, err)
		}
		return false, nil
	case m.Version == degreesVersion:
		return r.mayReplacePlace(ctx, conn)
	}
	return true, nil
}

// endStep commits, and behind a pooler takes the lock again. Keeping the table locks of several steps could deadlock with the
// application. Another migration may run in between.
func endStep(ctx context.Context, conn *pgx.Conn) error {
	if err := commit(ctx, conn); err != nil || !pgsession.Pooled(conn.PgConn()) {
		return err
	}
	return lock(ctx, conn, nil)
}

// begin begins a transaction, unless lock has done so.
func begin(ctx context.Context, conn *pgx.Conn) error {
	if conn.PgConn().TxStatus() != 'I' {
		return nil
	}
	if _, err := conn.Exec(ctx, "BEGIN"); err != nil {
		return fmt.Errorf("begin migration: %w", err)
	}
	return nil
}

// commit commits the open transaction, if there is one.
func commit(ctx context.Context, conn *pgx.Conn) error {
	if conn.PgConn().TxStatus() == 'I' {
		return nil
	}
	tag, err := conn.Exec(ctx, "COMMIT")
	if err == nil && tag.String() != "COMMIT" {
		err = pgx.ErrTxCommitRollback
	}
	if err != nil {
		return fmt.Errorf("commit migration: %w", err)
	}
	return nil
}
