package maintain

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// attachments selects the ATTACH PARTITION statements that made table $1 a part of outbox $2, by transaction and command id. fresh
// means that the table was created in the same transaction.
//
// The catalog row of the column ctid is as old as its table. ATTACH PARTITION replaces the rows of all user columns. So if one of
// them is that old too, the table was created as a partition.
const attachments = `WITH attached AS MATERIALIZED (
	SELECT i.xmin::text::bigint AS xid, i.cmin::text::bigint AS command,
	       i.xmin = (SELECT xmin FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = 'ctid') AS fresh
	  FROM pg_inherits i JOIN pg_attribute made ON made.attrelid = i.inhrelid AND made.attname = 'ctid'
	 WHERE i.inhrelid IN (SELECT pg_partition_ancestors($1::text::regclass) EXCEPT SELECT pg_partition_ancestors($2::text::regclass))
	   AND NOT EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = i.inhrelid AND a.attnum > 0 AND a.xmin = made.xmin AND a.cmin = made.cmin)
) `

// olderRows selects the comment by which an operator releases a partition, and whether the partition lacks it and has rows from
// before it was attached. The comment names the transactions, so it does not cover a later ATTACH PARTITION.
const olderRows = attachments + `
SELECT coalesce(mark, ''), CASE WHEN mark IS NULL OR strpos(obj_description($1::text::regclass, 'pg_class'), mark) > 0 THEN false ELSE EXISTS (
	SELECT FROM attached a, ONLY %s AS t WHERE CASE WHEN t.xmin::text::bigint = a.xid THEN t.cmin::text::bigint < a.command
		ELSE NOT a.fresh AND ((latest - t.xmin::text::bigint) & 4294967295) > ((latest - a.xid) & 4294967295) END) END
  FROM (SELECT 'tidegate: published (' || string_agg(xid::text, ' ' ORDER BY xid) || ')' AS mark,
               pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS latest FROM attached) AS now`

// requireSent returns an error if a partition had rows when it was attached. The slot has not sent them as rows of the outbox.
func (m *Maintainer) requireSent(ctx context.Context, t *outbox, name string) error {
	if m.Polls() {
		return nil
	}
	var mark string
	var unsent bool
	if err := m.look.QueryRow(ctx, fmt.Sprintf(olderRows, name), name, t.name).Scan(&mark, &unsent); err != nil {
		return fmt.Errorf("check for rows that were attached with %s: %w", name, err)
	}
	if !unsent {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Found, Err: fmt.Errorf("no row of partition %s is deleted: it was attached with rows, and the slot does not send such rows", name),
		Hint: fmt.Sprintf("publish them with tidegate verify --repair --all, if they are wanted; then run: COMMENT ON TABLE %s IS %s", name, pgquote.Literal(mark)),
	}
}
