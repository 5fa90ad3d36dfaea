package unsent

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// access is how costly it is to find the unsent rows of a table, which decides how often they are counted.
type access int

const (
	direct    access = iota // cheap: the table is small, or the boundary lists the ids
	indexed                 // cheap: an index finds them
	unindexed               // a scan of the table, which a missing index would avoid
	scan                    // a scan of the table, which no index would avoid
)

func (a access) scans() bool { return a == unindexed || a == scan }

// why returns the end of a sentence for the operator, which explains that counting the rows needs a scan of the table. Call it only if
// a.scans() is true.
func (a access) why() string {
	if a == unindexed {
		return "that reads the whole table; tidegate doctor prints an index for it"
	}
	return "that reads much of a large table"
}

// chooseAccess returns how the rows of a boundary can be found in a table with so many bytes.
// The result decides how often they are counted: only an active bridge scans, and isThrottled makes that rare.
func (c *Counter) chooseAccess(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, b outboxsql.Boundary, bytes int64) (access, error) {
	switch {
	case bytes <= outboxsql.SmallTable:
		return direct, nil
	case b.AddedOutbox.XID != 0 || hasUnsentPart(b):
		return scan, nil
	case b.Withheld.XID == 0:
		return direct, nil
	case t.MarkColumn() == "":
		return scan, nil
	}
	chosen := scan
	err := c.read(ctx, sql, func(tx pgx.Tx) error {
		lacking, err := b.RequeuedIndexes(ctx, tx, t)
		if err != nil || len(lacking) > 0 {
			chosen = unindexed
			return err
		}
		few, err := b.HasFewCandidates(ctx, tx, t)
		if few {
			chosen = indexed
		}
		return err
	})
	return chosen, err
}

// LackingIndexes returns the CREATE INDEX statements that would save the count of an outbox from scanning its table. They serve to
// find rows that the application has made pending again. The result is empty for a small table, and if the boundary leaves out no
// rows.
func (c *Counter) LackingIndexes(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table) (create []string, err error) {
	b, err := c.Boundary(ctx, sql, conn, o, t)
	if err != nil || b.Withheld.XID == 0 {
		return nil, err
	}
	err = c.read(ctx, sql, func(tx pgx.Tx) error {
		activity, err := outboxsql.ReadActivity(ctx, tx, t.Name)
		if err == nil && activity.Bytes > outboxsql.SmallTable {
			create, err = b.RequeuedIndexes(ctx, tx, t)
		}
		return err
	})
	return create, err
}
