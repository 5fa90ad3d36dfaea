package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// retention returns a warning for each reason why tidegate maintain would refuse an outbox that keeps its rows.
func (f *Facts) retention(ctx context.Context, o *source.Outbox, t *tableFacts) []Finding {
	if f.config.Retention.Keep == 0 {
		return nil
	}

	var all []Finding
	switch {
	case t.outbox.CreatedName() == "":
		i := slices.Index(f.source.Outboxes, o)
		all = one(found(Warn, "tidegate maintain refuses it, because no column is mapped as created_at", t.dateRows(i)...))
	case t.readable(): // other checks report the opposite
		all = maintainNeeds(ctx, f.sql, f.database.role, t.outbox)
	}

	for i := range all {
		all[i].Object = o.Table.Name
	}
	return all
}

// fixPartitionRights returns the steps after which tidegate maintain may change partitions.
func fixPartitionRights(needs *maintain.Needs) []Step {
	if needs.Grant == "" {
		return []Step{step(Do, "%s (docs/maintenance.md#partitions)", maintain.RunAsOwner(needs.Owner))}
	}

	fix := []Step{step(Do, "unless tidegate maintain runs as another role, grant that (docs/maintenance.md#partitions)"), step(SQL, "%s", needs.Grant)}
	if needs.Owner != "" {
		fix = append(fix, step(Do, "if none of your roles may grant that, %s", maintain.RunAsOwner(needs.Owner)))
	}
	return fix
}

// maintainNeeds reports what a table lacks for tidegate maintain. It judges the role that tidegate init names for that command, or the
// bridge's if there is none.
func maintainNeeds(ctx context.Context, conn *pgx.Conn, roleName string, t *outboxsql.Table) (all []Finding) {
	const query = "SELECT coalesce((SELECT rolname FROM pg_roles WHERE rolname = (current_user || '_maintain')::name), current_user)"
	var role string
	if err := conn.QueryRow(ctx, query).Scan(&role); err != nil {
		return one(couldNotCheck("the role of tidegate maintain", err))
	}
	needs, err := maintain.ReadNeeds(ctx, conn, t, role)
	if err != nil {
		return one(couldNotCheck("what tidegate maintain needs", err))
	}

	if len(needs.Indexes) > 0 {
		fix := []Step{step(Do, "as the table's owner, create an index")}
		for _, sql := range needs.Indexes {
			fix = append(fix, step(SQL, "%s", sql))
		}
		all = append(all, found(Warn, "tidegate maintain refuses it above 16 MiB, because no index has all its rows in order", fix...))
	}

	switch {
	case !needs.MayDelete:
		all = append(all, found(Warn, "tidegate maintain may not delete its rows as role "+role,
			step(Do, "run the SQL that this command prints, and then run tidegate maintain as %s_maintain (docs/maintenance.md#run-it)", roleName),
			step(Command, "tidegate init --sql")))
	case needs.Grant != "" || needs.Owner != "":
		all = append(all, found(Warn, "tidegate maintain may not change its partitions as role "+role, fixPartitionRights(needs)...))
	}

	if needs.MayDelete && needs.RowSecurity {
		all = append(all, found(Warn, "tidegate maintain fails, because row security may hide rows from role "+role, seeEverything(role)))
	}

	if len(needs.ForeignKeys) > 0 {
		seen := fmt.Sprintf("tidegate maintain stops at a row that foreign key %s refers to", strings.Join(needs.ForeignKeys, " or "))
		all = append(all, found(Warn, seen, step(Do, "unless the referring rows are deleted earlier, give the foreign key ON DELETE SET NULL, or drop it")))
	}
	return all
}
