package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
)

// withInboxes is met if the source's database may have an inbox.
func withInboxes() need { return need{"", func(f *Facts) bool { return f.sqlErr == nil }} }

// checkInboxes checks whether the bridge can watch the inboxes of its database. Without their tables, there is no finding.
func checkInboxes(ctx context.Context, f *Facts) []Finding {
	exist, readable, err := consumers.InboxTables(ctx, f.sql)
	switch {
	case err != nil:
		return one(couldNotCheck("whether tidegate_inbox can be read", err))
	case !exist:
		return nil
	case readable:
		return one(ok("the bridge watches the consumers whose tables are in this database"))
	}
	fix := []Step{as("the owner of the schema tidegate_inbox")}
	for _, grant := range consumers.Grants(f.database.role) {
		fix = append(fix, step(SQL, "%s", grant))
	}
	return one(found(Warn, "role "+f.database.role+" may not read tidegate_inbox, so the bridge cannot watch the consumers that use it", fix...))
}
