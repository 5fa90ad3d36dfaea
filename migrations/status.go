package migrations

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// The states of a migration.
const (
	Applied      = "applied"
	Pending      = "pending"
	NeedsPostGIS = "needs postgis"
	// LeftOut is the state of tidegate.emit beside a table public.outbox that it cannot write.
	LeftOut = "left out"
)

// Status is the state of a migration in a database.
type Status struct {
	Migration
	State string
	// AppliedAt is zero unless the migration is applied and recorded. Those that only define functions for places are not recorded, and
	// have the time of the migration "place".
	AppliedAt time.Time
}

// List returns the state of every migration, or ErrNewer. It changes nothing in the database.
func List(ctx context.Context, conn string, waits pgsession.Waits) ([]Status, error) {
	config, err := parse(conn, waits)
	if err != nil {
		return nil, err
	}
	config.ValidateConnect = nil // a standby can answer too
	db, err := waits.OpenSQL(ctx, config)
	if err != nil {
		return nil, err
	}
	defer db.Close(context.WithoutCancel(ctx))

	if err := refuseNewer(ctx, db); err != nil {
		return nil, err
	}
	applied, err := appliedAt(ctx, db)
	if err != nil {
		return nil, withGrants(ctx, db, err)
	}
	gis, err := postGIS(ctx, db)
	if err != nil {
		return nil, err
	}

	var all []Status
	for _, m := range All() {
		s := Status{Migration: m, State: Pending}
		incomplete, err := m.incomplete(ctx, db)
		if err != nil {
			return nil, err
		}

		at := applied[m.Version]
		if m.onlyDefinesFunction() {
			at = cmp.Or(at, applied[placeVersion])
		}
		condition := m.installedSQL()
		if !at.IsZero() {
			condition = "NOT (" + m.undoneSQL(false) + ")"
		}
		done, err := m.evaluate(ctx, db, condition)
		if err != nil {
			return nil, err
		}
		leftOut, err := m.evaluate(ctx, db, m.leftOutSQL())
		if err != nil {
			return nil, err
		}

		switch {
		case done && m.Version == emitHeadersVersion: // it is a part of emit, unless an earlier release has created that
			continue
		case done && leftOut:
			s.State = LeftOut
		case done && !incomplete:
			s.State, s.AppliedAt = Applied, at
		case m.PostGIS && gis == "":
			s.State = NeedsPostGIS
		}
		all = append(all, s)
	}
	return all, nil
}

// appliedAt returns the applied versions, or none if the version table is missing.
func appliedAt(ctx context.Context, db *pgx.Conn) (map[int64]time.Time, error) {
	applied := map[int64]time.Time{}
	var exists bool
	if err := db.QueryRow(ctx, "SELECT to_regclass($1) IS NOT NULL", versionTable).Scan(&exists); err != nil || !exists {
		return applied, err
	}
	rows, err := db.Query(ctx, "SELECT version_id, tstamp FROM "+versionTable+" WHERE is_applied")
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", versionTable, err)
	}
	var (
		version int64
		at      time.Time
	)
	_, err = pgx.ForEachRow(rows, []any{&version, &at}, func() error {
		applied[version] = at
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", versionTable, err)
	}
	return applied, nil
}
