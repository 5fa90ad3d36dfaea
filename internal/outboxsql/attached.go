package outboxsql

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// Attachment is a partition that ATTACH PARTITION has made a part of an outbox. A slot does not send the rows that it had then.
type Attachment struct {
	OID uint32
	// Name is quoted for SQL.
	Name string
	// Token identifies this attachment: it names the attaching transactions, so a later ATTACH PARTITION has another one.
	Token string
	// Released means that an operator has given up the partition's rows, by putting Token into its comment.
	Released bool
	// Fresh means that it was created by the transaction that attached it.
	Fresh bool
	// Updated means that the server has counted updates of its rows.
	Updated bool
	// Rewritten means that it may have been rewritten since it was attached.
	Rewritten bool
	// Older is the condition for the rows that were last written before it was attached.
	Older string
}

// Attached is what the bridge has found in an Attachment.
type Attached struct {
	// Token is that of the Attachment that was examined.
	Token string `json:"mark"`
	// Unsent means that it has rows that the slot may not have sent.
	Unsent bool `json:"unsent,omitempty"`
	// PassedOver means that rows which were inserted later are among them. Before PostgreSQL 15, a walsender that has read a change of a table
	// goes on treating it as it did then. StaleUntil is an LSN after the ATTACH, until a walsender has begun at or after it.
	PassedOver bool        `json:"passed_over,omitempty"`
	StaleUntil decoder.LSN `json:"stale_until,omitempty"`
	// Early means that it was attached before the outbox had a boundary, and was not examined.
	Early bool `json:"early,omitempty"`
}

// attachments selects the leaves of the outbox $1, with the ATTACH PARTITION statements that made each a part of it. It takes no lock.
//
// The catalog row of the column ctid is as old as its table. ATTACH PARTITION replaces the rows of all user columns. So if one of
// them is that old too, the table was created as a partition.
var attachments = `WITH part AS (` + pgcatalog.Parts("("+oidOfName+")") + `), attached AS (
	SELECT i.inhrelid AS id, i.xmin::text::bigint AS xid, i.cmin::text::bigint AS command
	  FROM pg_inherits i JOIN pg_attribute made ON made.attrelid = i.inhrelid AND made.attname = 'ctid'
	 WHERE i.inhparent IN (TABLE part)
	   AND NOT EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = i.inhrelid AND a.attnum > 0 AND a.xmin = made.xmin AND a.cmin = made.cmin)
), leaf AS (
	SELECT c.oid, format('%I.%I', n.nspname, c.relname) AS name, 'tidegate: published (' || string_agg(xid::text, ' ' ORDER BY xid) || ')' AS mark,
	       bool_and(i.xmin = made.xmin) AS fresh, bool_or(c.relfilenode <> c.oid AND c.xmin <> i.xmin) AS rewritten,
	       string_agg(format('CASE WHEN t.xmin::text::bigint = %s THEN t.cmin::text::bigint < %s ELSE %s END', xid, command, CASE
	           WHEN i.xmin = made.xmin THEN 'false' ELSE format('((%1$s - t.xmin::text::bigint) & 4294967295) > ((%1$s - %2$s) & 4294967295)', $2::text, xid) END), ' OR ') AS older
	  FROM part JOIN pg_class c ON c.oid = part.id AND c.relkind = 'r' AND c.relispartition JOIN pg_namespace n ON n.oid = c.relnamespace
	  JOIN pg_attribute made ON made.attrelid = c.oid AND made.attname = 'ctid'
	  JOIN attached a ON a.id IN (SELECT pg_partition_ancestors(c.oid)) JOIN pg_inherits i ON i.inhrelid = a.id
	 GROUP BY 1, 2
)
SELECT oid, name, mark, coalesce(strpos(obj_description(oid, 'pg_class'), mark) > 0, false), fresh, pg_stat_get_tuples_updated(oid) > 0, rewritten, older
  FROM leaf ORDER BY name`

// Attachments returns the partitions of the table that were attached.
func Attachments(ctx context.Context, q Querier, table string) ([]Attachment, error) {
	rows, _ := q.Query(ctx, attachments, table, NextXID) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Attachment])
	if err != nil {
		return nil, fmt.Errorf("read attached partitions of %s: %w", table, err)
	}
	return all, nil
}

// InPartition returns the condition for the rows of a partition. A statement with it reads no other partition, and needs no privilege on
// this one.
func InPartition(ctx context.Context, q Querier, oid uint32) (string, error) {
	var bounds string
	err := q.QueryRow(ctx, "SELECT coalesce(pg_get_partition_constraintdef($1), 'true')", oid).Scan(&bounds)
	return And(fmt.Sprint("t.tableoid = ", oid), bounds), err
}

// Examine finds out whether a partition has rows that the slot may not have sent. stale says that the walsender may have ignored the ATTACH.
func Examine(ctx context.Context, q Querier, table string, a Attachment, stale bool) (unsent bool, err error) {
	where, err := InPartition(ctx, q, a.OID)
	if !stale && !a.Updated && !a.Rewritten { // either would hide how old a row is
		where = And(where, "("+a.Older+")")
	}
	if err == nil {
		err = q.QueryRow(ctx, "SELECT EXISTS (SELECT"+fromTable(table)+" WHERE "+where+")", pgx.QueryExecModeExec).Scan(&unsent)
	}
	if err != nil {
		return false, fmt.Errorf("check for rows that were attached with %s: %w", a.Name, err)
	}
	return unsent, nil
}

// IsEmpty reports whether the partition has never had a row. It needs no privilege.
func (a Attachment) IsEmpty(ctx context.Context, q Querier) (empty bool, err error) {
	err = q.QueryRow(ctx, "SELECT coalesce(pg_relation_size($1::oid), 0) = 0", a.OID).Scan(&empty)
	return empty, err
}

// IgnoresAttach reports whether the server's walsenders may go on treating an attached table as they did before.
func IgnoresAttach(sql *pgx.Conn) bool { return Major(sql) < 15 }
