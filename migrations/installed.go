package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
)

// The version table is not the whole truth. A capture or another migration tool creates objects without recording them, a reset drops
// recorded ones, and a function may have an earlier release's definition. So the catalog is asked too.

const (
	outboxVersion        = 1
	featuresVersion      = 2
	emitVersion          = 5
	placeVersion         = 6
	uncapturedVersion    = 7
	previousPlaceVersion = 8
	degreesVersion       = 9
	emitHeadersVersion   = 10
)

// onlyDefinesFunction reports whether the migration only defines a function. The catalog shows whether it is applied.
func (m Migration) onlyDefinesFunction() bool {
	return m.Version == previousPlaceVersion || m.Version == degreesVersion || m.Version == emitHeadersVersion
}

// recordSQL returns the statement that records the migration, or "" if it only defines a function.
func (m Migration) recordSQL() string {
	if m.onlyDefinesFunction() {
		return ""
	}
	return recordVersionSQL(m.Version)
}

func hasFunction(name string) string {
	return "EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('" + schema + "') AND proname = '" + name + "')"
}

// outdatedPlace is the SQL condition that tidegate.place is missing, or has to be replaced as a whole.
var outdatedPlace = "(NOT " + hasFunction("place") + "\n    OR " + capture.UnprojectedPlace + "\n    OR " + capture.IndirectPlace + ")"

// outdatedEmit is the SQL condition that tidegate.emit does not measure its headers as JSON.
const outdatedEmit = `EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('tidegate') AND proname = 'emit'
    AND strpos(prosrc, 'ELSIF size + octet_length(payload::text)') > 0 AND strpos(prosrc, 'bytes as JSON') = 0)`

// ownOutbox is the SQL condition that public.outbox has the columns of the migration.
const ownOutbox = `ARRAY(SELECT attname || ' ' || atttypid::regtype FROM pg_attribute WHERE attrelid = to_regclass('public.outbox')) @>
		'{id uuid, seq bigint, aggregate_type text, aggregate_id text, event_type text, aggregate_version bigint, payload jsonb, headers jsonb, traceparent text}'`

// dropped returns the SQL condition that an outbox is gone. One that was renamed or moved still has its index and its sequence. A new table
// in its place would take events that no bridge publishes.
func dropped(table string) string {
	return fmt.Sprintf("coalesce(to_regclass('public.%[1]s'), to_regclass('public.%[1]s_pkey')) IS NULL"+
		" AND NOT EXISTS (SELECT FROM pg_class WHERE relname = '%[1]s_seq_seq')", table)
}

// installedSQL returns the SQL condition that the migration has nothing to create. An unknown definition of tidegate.place is that of a
// later release or of an administrator, and stays. It is "false" for a migration that is not recognized in the catalog, which then runs unless
// it is recorded.
func (m Migration) installedSQL() string {
	switch m.Version {
	case outboxVersion:
		return ownOutbox
	case emitVersion:
		return hasFunction("emit")
	case placeVersion:
		return hasFunction("place")
	case uncapturedVersion:
		return "to_regclass('" + uncaptured + "') IS NOT NULL"
	case previousPlaceVersion:
		return hasFunction("previous_place")
	case degreesVersion:
		return "NOT " + outdatedPlace + "\n    AND NOT " + capture.CrashingPlace + "\n    AND NOT EXISTS (SELECT FROM pg_proc WHERE " + capture.LosesHeights + ")"
	case emitHeadersVersion:
		return "NOT " + outdatedEmit
	}
	return "false"
}

// undoneSQL returns the SQL condition that the migration has to run even if it is recorded.
// needsFeatures is Options.RequirePostGIS: a dropped feature_outbox is then always created again.
func (m Migration) undoneSQL(needsFeatures bool) string {
	noOutbox, noFeatureOutbox := dropped("outbox"), dropped("feature_outbox")
	switch {
	case m.Version == outboxVersion:
		return noOutbox
	case m.Version == featuresVersion && needsFeatures:
		return noFeatureOutbox
	case m.Version == featuresVersion: // if only the two optional tables are gone, they were dropped on purpose
		return noFeatureOutbox + " AND (" + noOutbox + " OR to_regclass('public.features_geom_idx') IS NOT NULL)"
	case m.Version == emitVersion: // it drops its function if the outbox does not fit
		return "NOT " + hasFunction("emit") + " AND (" + noOutbox + " OR " + ownOutbox + " OR " + format1Tables[outboxVersion].exists() + ")"
	}
	return "NOT (" + m.installedSQL() + ")"
}

// leftOutSQL returns the SQL condition that a migration which has run did not create its object.
func (m Migration) leftOutSQL() string {
	if m.Version == emitVersion || m.Version == emitHeadersVersion {
		return "NOT (" + m.installedSQL() + ")"
	}
	return "false"
}

// evaluate reports whether an SQL condition about the migration is true.
func (m Migration) evaluate(ctx context.Context, conn *pgx.Conn, condition string) (is bool, err error) {
	if err := conn.QueryRow(ctx, "SELECT "+condition).Scan(&is); err != nil {
		return false, fmt.Errorf("check migration %s: %w", m.Name, err)
	}
	return is, nil
}

// forgetUndone deletes the records of migrations whose objects are gone. They then stay pending, also while they wait for PostGIS.
func forgetUndone(ctx context.Context, conn *pgx.Conn, needsFeatures bool) error {
	recorded, err := appliedAt(ctx, conn)
	if err != nil {
		return err
	}
	for _, m := range All() {
		if recorded[m.Version].IsZero() || m.onlyDefinesFunction() {
			continue
		}
		undone, err := m.evaluate(ctx, conn, m.undoneSQL(needsFeatures))
		if undone {
			_, err = conn.Exec(ctx, "DELETE FROM "+versionTable+" WHERE version_id = $1", m.Version)
		}
		if err != nil {
			return fmt.Errorf("repeat migration %s: %w", m.Name, err)
		}
	}
	return nil
}
