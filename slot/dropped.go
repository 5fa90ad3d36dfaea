package slot

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Drop describes a table that was dropped: its OID is gone. A renamed table keeps its OID.
type Drop struct {
	OID uint32
	// Before is an LSN before which all rows of the table were committed. It is not 0.
	Before decoder.LSN
}

// Dropped holds dropped tables by their names.
type Dropped map[string]Drop

// Has reports whether a table was dropped.
func (d Dropped) Has(table string) bool { return d[table].Before != 0 }

// Dropped returns the tables that KeepDropped has added. c may be nil.
func (c *Catalog) Dropped() Dropped {
	if c == nil {
		return nil
	}
	dropped := Dropped{}
	for name, t := range c.tables {
		if t.droppedBefore != 0 {
			dropped[name] = Drop{t.oid, t.droppedBefore}
		}
	}
	return dropped
}

// KeepDropped adds to c those of the tables that it lacks because they were dropped since an earlier catalog, which may be nil.
//
// A dropped table keeps its last entry. So Compare passes it, and finds a table that returns under its name.
func (c *Catalog) KeepDropped(ctx context.Context, conn *pgx.Conn, before *Catalog, tables []string) error {
	absent := slices.DeleteFunc(slices.Clone(tables), func(name string) bool { return c.tables[name] != nil })
	dropped, err := before.findDropped(ctx, conn, absent)
	for name, drop := range dropped {
		kept := catalogTable{oid: drop.OID}
		if was := before.tables[name]; was != nil {
			kept = *was
		}
		kept.droppedBefore = drop.Before
		c.tables[name] = &kept
	}
	return err
}

// FindRemoved returns the tables of c and of c.Removed that were dropped, and are not among the wanted ones. c may be nil.
func (c *Catalog) FindRemoved(ctx context.Context, conn *pgx.Conn, wanted []string) (Dropped, error) {
	if c == nil {
		return nil, nil
	}
	known := slices.AppendSeq(c.Names(), maps.Keys(c.Removed))
	return c.findDropped(ctx, conn, slices.DeleteFunc(known, func(name string) bool { return slices.Contains(wanted, name) }))
}

// findDropped returns those of the tables that c knows, and that were dropped. c may be nil.
func (c *Catalog) findDropped(ctx context.Context, conn *pgx.Conn, tables []string) (Dropped, error) {
	if c == nil {
		return nil, nil
	}
	dropped, doubted := Dropped{}, map[uint32]string{}
	for _, name := range tables {
		switch was := c.tables[name]; {
		case was != nil && was.droppedBefore == 0:
			doubted[was.oid] = name
		case was != nil: // PostgreSQL may have given its OID to another table since
			dropped[name] = Drop{was.oid, was.droppedBefore}
		case c.Removed.Has(name):
			dropped[name] = c.Removed[name]
		}
	}
	if len(doubted) == 0 {
		return dropped, nil
	}

	// The position is read after the statement has taken its snapshot.
	const query = `SELECT ARRAY(SELECT unnest($1::oid[]) EXCEPT SELECT oid FROM pg_class WHERE oid = ANY ($1::oid[])), pg_current_wal_insert_lsn()::text`
	var (
		gone []uint32
		now  string
	)
	if err := conn.QueryRow(ctx, query, slices.Collect(maps.Keys(doubted))).Scan(&gone, &now); err != nil {
		return nil, named("look for dropped tables of publication "+c.name, classify(err, Config{Publication: c.name}))
	}
	lsn, err := decoder.ParseLSN(now)
	if err != nil {
		return nil, err
	}
	for _, oid := range gone {
		dropped[doubted[oid]] = Drop{oid, lsn}
	}
	return dropped, nil
}
