package remove

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// planGrants plans the script of tidegate init --sql. The plan does not show it, because it may hold the hash of a password.
func (r *Removal) planGrants(ctx context.Context) error {
	signs, err := detect.ReadSigns(ctx, r.admin)
	if err != nil {
		return fmt.Errorf("detect the provider: %w", err)
	}
	r.provider = signs.Provider()
	options := grants.SQLOptions{Role: r.role}
	if _, slots := grants.Title(r.provider); slots || r.source.Polls() {
		options.Provider = r.provider
	}
	if r.script, err = grants.SQL(r.source.Config, options); err != nil {
		return err
	}

	r.SetUp = &SetUp{Role: r.role, Database: r.here.Database, Address: r.here.Address, NATS: r.natsServer(), RecordedOwner: r.recordedOwner}
	r.keep("your tables with their rows, and inboxes in other databases")
	r.foreseeUnfitTables(ctx)
	return nil
}

// foreseeUnfitTables says if a recreated outbox lacks a column of the configuration, such as one that was added by hand.
func (r *Removal) foreseeUnfitTables(ctx context.Context) {
	for _, o := range r.source.Outboxes {
		if _, err := outboxsql.Open(ctx, r.admin, o.Spec()); errorpolicy.IsSchema(err) {
			r.NextStart = append(r.NextStart, fmt.Sprintf("tidegate run will refuse to start (%v). tidegate doctor shows the fix", err))
			r.SetUp.Unfit = true
		}
	}
}

// rehearse refuses a reset whose script would fail, or would leave the bridge without access. It runs the script in a transaction that it
// rolls back, because the catalog does not show all that the administrator of a managed service may do.
func (r *Removal) rehearse(ctx context.Context) error {
	var statements []string
	for _, step := range r.Steps {
		if step.dropsPublication {
			statements = append(statements, step.SQL)
		}
	}
	statements = append(statements, r.script)

	tx, err := r.admin.Begin(ctx)
	if err != nil {
		return fmt.Errorf("try the SQL of tidegate init --sql: %w", err)
	}
	failure := executeIn(ctx, tx, strings.Join(statements, ";\n"))
	_ = tx.Rollback(ctx) // if it fails, pgx closes the connection, which has the same effect
	if failure != nil {
		return r.explainScript(ctx, failure)
	}
	return nil
}

// admitBridge gives a role that is locked out its access, and connects as that role. It precedes every deletion: only a login shows that the
// password is right, and the role may be the only one that can drop the slot.
func (r *Removal) admitBridge(ctx context.Context) error {
	if r.sql != r.admin {
		return nil
	}
	if err := execute(ctx, r.admin, r.script); err != nil {
		return r.explainScript(ctx, err)
	}
	sql, err := r.source.ConnectSQL(ctx, "remove")
	if err != nil {
		return &exitcode.Error{
			Code: exitcode.Postgres, Err: fmt.Errorf("remove: nothing was removed, because role %s cannot log in: %w", r.role, err),
			Hint: "if the role is new, set its password " + grants.HowToSetPassword(r.provider, r.role) + ", and then repeat this command",
		}
	}
	r.sql = sql
	return nil
}

// applyGrants runs the script.
func (r *Removal) applyGrants(ctx context.Context) error {
	if err := execute(ctx, r.admin, r.script); err != nil {
		return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("run the SQL of tidegate init --sql: %w", err), Hint: runAgain}
	}
	r.SetUp.Done = true
	return nil
}
