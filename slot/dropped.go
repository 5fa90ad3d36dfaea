package slot

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
)

// KeepDropped adds to c the tables of an earlier catalog that were dropped: no table has their name, and their OID is gone. A renamed
// table keeps its OID, so it stays missing from c. before may be nil.
//
// A dropped table keeps its last entry. So Compare passes it, and finds a table that returns under its name.
func (c *Catalog) KeepDropped(ctx context.Context, conn *pgx.Conn, before *Catalog) error {
	if before == nil {
		return nil
	}
	var doubted, existing []uint32
	for name, was := range before.tables {
		if c.tables[name] == nil && !was.dropped { // PostgreSQL may give the OID of a dropped table to another one
			doubted = append(doubted, was.oid)
		}
	}
	if len(doubted) > 0 {
		if err := conn.QueryRow(ctx, "SELECT ARRAY(SELECT oid FROM pg_class WHERE oid = ANY ($1::oid[]))", doubted).Scan(&existing); err != nil {
			return named("look for dropped tables of publication "+c.name, classify(err, Config{Publication: c.name}))
		}
	}

	for name, was := range before.tables {
		if c.tables[name] == nil && !slices.Contains(existing, was.oid) {
			kept := *was
			kept.dropped = true
			c.tables[name] = &kept
		}
	}
	return nil
}

// Dropped holds the OIDs that dropped tables had, by their names.
type Dropped map[string]uint32

// Dropped returns the tables that KeepDropped has added. c may be nil.
func (c *Catalog) Dropped() Dropped {
	if c == nil {
		return nil
	}
	dropped := Dropped{}
	for name, t := range c.tables {
		if t.dropped {
			dropped[name] = t.oid
		}
	}
	return dropped
}

// Has reports whether a table was dropped.
func (d Dropped) Has(table string) bool { return d[table] != 0 }
