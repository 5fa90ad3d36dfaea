package accept

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkDrift returns a finding if the publication was altered since the checkpoint, and the catalog's state for the next checkpoint.
// A publication that still leaves rows out is a finding too, and the State gets the statement that fixes it. The catalog is then nil, and tidegate
// accept refuses; a recovery runs the statement and reads again. If no statement fixes it, checkDrift returns the error. cp is nil unless the
// checkpoint is of this database.
func (a *Acceptance) checkDrift(ctx context.Context, cp *publish.Checkpoint) (*history.Finding, json.RawMessage, error) {
	found, catalog, err := a.drift.CheckSince(ctx, cp)
	unfit, stillUnfit := errors.AsType[*slot.DriftError](err)
	if !stillUnfit {
		return found, catalog, err
	}

	c := a.source.Slot
	fix := incident.Statement{SQL: unfit.Fix, Why: unfit.Error(), Overwrites: unfit.Overwrites}
	isMissing := errors.Is(err, slot.ErrPublicationMissing)
	if !isMissing && !unfit.FixIsSQL {
		return nil, nil, err
	}
	a.refuse(err)

	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return nil, nil, err
	}
	defer source.CloseSQL(ctx, sql)
	if isMissing {
		keyed, err := slot.AreKeyed(ctx, sql, a.source.Remaining())
		if err != nil {
			return nil, nil, err
		}
		fix.SQL = slot.CreatePublicationSQL(c.Publication, a.source.Remaining(), keyed)
	}
	may, err := a.mayPublish(ctx, sql, c.Publication, c.Tables)
	if err != nil {
		return nil, nil, err
	}

	fix.Allowed = may && !unfit.Overwrites // another reader may rely on the settings that the fix replaces
	a.State.Publication = fix
	return &history.Finding{What: fix.Why}, nil, nil
}

// findRecreated notes whether the tables of a checkpoint, which may be nil, were created again.
func (a *Acceptance) findRecreated(ctx context.Context, cp *publish.Checkpoint) error {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	a.State.Recreated = drift.Recreated(ctx, a.source, sql, cp)
	return nil
}

// leaveOutDropped leaves the outboxes that were dropped out of the plan.
func (a *Acceptance) leaveOutDropped(ctx context.Context) error {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	dropped, err := a.store().FindDropped(ctx, sql)
	a.source.LeaveOut(dropped)
	return err
}

// mayPublish reports whether the configuration and the role's rights let the bridge create or alter a publication of some tables.
func (a *Acceptance) mayPublish(ctx context.Context, sql *pgx.Conn, publication string, tables []string) (may bool, err error) {
	err = sql.QueryRow(ctx, `SELECT coalesce((SELECT pg_has_role(pubowner, 'USAGE') FROM pg_publication WHERE pubname = $1),
			has_database_privilege(current_database(), 'CREATE'))
		AND NOT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname || '.' || c.relname = ANY($2) AND NOT pg_has_role(c.relowner, 'USAGE'))`, publication, tables).Scan(&may)
	return may && a.source.Config.Slot.Create, err
}
