package catalog

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// partsSQL lists the partitions that hold rows. ATTACH and DETACH rewrite the catalog rows of a partition's columns, but not those of its
// system columns. So if one command has written both, the table was created as a partition.
const partsSQL = `
WITH RECURSIVE part(oid, link, born) AS (
	SELECT $1::oid, '', true
	UNION ALL
	SELECT i.inhrelid, ltrim(link || ' ' || i.xmin::text), born AND EXISTS (SELECT FROM pg_attribute own, pg_attribute system
		WHERE own.attrelid = i.inhrelid AND own.attnum > 0 AND NOT own.attisdropped AND system.attrelid = i.inhrelid AND system.attnum = -1
		  AND own.xmin = i.xmin AND own.xmin = system.xmin AND own.cmin = system.cmin)
	  FROM part JOIN pg_inherits i ON i.inhparent = part.oid)
SELECT oid, relfilenode, link, born AND relfilenode = oid, relpages = 0 AND relpersistence = 'p', pg_snapshot_xmin(pg_current_snapshot())::text::int8
  FROM part JOIN pg_class USING (oid) WHERE oid <> $1 AND relkind <> 'p'`

// ReadParts reads the partitions of a table, and looks into those that differ from known, which may be the zero State. checked is for
// State.Checked. A partition that a migration has locked delays it only briefly. That is no error: all partitions that were to be looked into are
// then Locked. checked is 0 if the table has no partition.
func ReadParts(ctx context.Context, conn *pgx.Conn, shape *changes.Shape, known changes.State) (parts map[uint32]changes.SeenPart, checked uint64, err error) {
	var (
		oid                       uint32
		now                       changes.SeenPart
		small                     bool
		perhapsEmpty, withNewFile []uint32
	)
	parts = map[uint32]changes.SeenPart{}
	rows, _ := conn.Query(ctx, partsSQL, shape.OID) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&oid, &now.File, &now.Link, &now.Born, &small, &checked}, func() error {
		was := known.Parts[oid]
		parts[oid] = now
		if was.Is(now.Part) {
			return nil
		}
		if small {
			perhapsEmpty = append(perhapsEmpty, oid)
		}
		// Transaction ids wrap around, so readKept can compare ages only with a recent check.
		checkedRecently := checked-known.Checked < 1<<30
		if was.Link == now.Link && checkedRecently {
			withNewFile = append(withNewFile, oid)
		}
		return nil
	})

	var (
		empty, kept []uint32
		emptyAt     decoder.LSN
	)
	if err == nil && perhapsEmpty != nil {
		empty, emptyAt, err = readEmpty(ctx, conn, perhapsEmpty)
	}
	if err == nil && withNewFile != nil {
		kept, err = readKept(ctx, conn, shape, withNewFile, known.Checked)
	}

	edit := func(oids []uint32, change func(*changes.SeenPart)) {
		for _, oid := range oids {
			p := parts[oid]
			change(&p)
			parts[oid] = p
		}
	}
	if isLocked(err) {
		edit(append(perhapsEmpty, withNewFile...), func(p *changes.SeenPart) { p.Locked = true })
	} else if err != nil {
		return nil, 0, fmt.Errorf("read partitions of %s: %w", shape.Name, err)
	}
	edit(kept, func(p *changes.SeenPart) { p.Kept = true })
	edit(empty, func(p *changes.SeenPart) {
		p.Empty = emptyAt
		if p.Born {
			p.Empty = changes.Always
		}
	})
	return parts, checked, nil
}

// ReadPart returns File, Link and Born of one partition. It is zero if the table does not have it.
func ReadPart(ctx context.Context, q outboxsql.Querier, shape *changes.Shape, oid uint32) (p changes.SeenPart, err error) {
	err = q.QueryRow(ctx, partsSQL+" AND oid = $2", shape.OID, oid).Scan(nil, &p.File, &p.Link, &p.Born, nil, nil)
	if errors.Is(err, pgx.ErrNoRows) {
		return p, nil
	}
	return p, err
}

const briefly = "100ms"

func isLocked(err error) bool {
	return pgerr.Is(err, pgerr.LockNotAvailable, pgerr.DeadlockDetected)
}

// readEmpty returns the tables whose files have never had a row, and an LSN after it has seen that. VACUUM can shrink a file to nothing, but
// leaves the map of its free space.
func readEmpty(ctx context.Context, q outboxsql.Querier, oids []uint32) (empty []uint32, at decoder.LSN, err error) {
	var lsn string
	err = q.QueryRow(ctx, `SELECT empty, pg_current_wal_insert_lsn()::text FROM (
		SELECT ARRAY(SELECT id FROM unnest($1::oid[]) id WHERE timeout <> '' AND pg_relation_size(id) + pg_relation_size(id, 'fsm') = 0) AS empty
		  FROM set_config('lock_timeout', '`+briefly+`', true) AS timeout OFFSET 0) AS sizes`, oids).Scan(&empty, &lsn)
	if err != nil {
		return nil, 0, err
	}
	at, err = decoder.ParseLSN(lsn)
	return empty, at, err
}

// readKept returns the partitions that have, in their first pages, a row of a transaction before checked. TRUNCATE and ALTER TABLE leave no
// such row. The role may read only the table itself, and a scan by ctid reads no more of its other partitions.
// To miss a partition is safe: it counts as rewritten, and the table is copied again.
func readKept(ctx context.Context, conn *pgx.Conn, shape *changes.Shape, oids []uint32, checked uint64) (kept []uint32, err error) {
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '"+briefly+"'; SET LOCAL enable_seqscan = off; SET LOCAL jit = off"); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `SELECT ARRAY(SELECT DISTINCT tableoid FROM `+outboxsql.Quote(shape.Name)+`
			WHERE ctid = ANY (ARRAY(SELECT format('(%s,%s)', page, line)::tid FROM generate_series(0, 3) page, generate_series(1, 64) line))
			  AND tableoid = ANY ($1) AND age(xmin) > age($2::text::xid))`, oids, strconv.FormatUint(checked%(1<<32), 10)).Scan(&kept)
	})
	if pgerr.Is(err, pgerr.InsufficientPrivilege, pgerr.UndefinedTable) {
		return nil, nil // privileges on columns do not include xmin, or the table is gone
	}
	return kept, err
}
