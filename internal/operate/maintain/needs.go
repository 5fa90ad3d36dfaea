package maintain

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Needs is what an outbox and a role lack for a run.
type Needs struct {
	// Indexes holds the statements that create the missing indexes. A small table does without.
	Indexes []string
	// MayDelete is set if the role may read and delete the rows of the outbox itself.
	MayDelete bool
	// Grant is the statement that gives the role what it lacks on the partitions, or "".
	Grant string
	// ForeignKeys names the constraints that can refuse the deletion of a row.
	ForeignKeys []string
}

// ReadNeeds reads from the catalog what an outbox lacks. It must have created_at, and the role must exist.
func ReadNeeds(ctx context.Context, q *pgx.Conn, t *outboxsql.Table, role string) (*Needs, error) {
	partitions, err := partitionsOf(ctx, q, t)
	if err != nil {
		return nil, err
	}

	n := &Needs{}
	var byRow []string // the partitions that lose single rows
	for _, part := range partitions {
		if part.To != nil {
			continue
		}
		byRow = append(byRow, part.Name)
		o, err := orderOf(ctx, q, t, part.Name)
		if err != nil {
			return nil, err
		}
		if !o.indexed {
			n.Indexes = append(n.Indexes, createIndex(t, part.Name))
		}
	}

	const query = `SELECT has_table_privilege($2::name, c.oid, 'SELECT') AND has_table_privilege($2, c.oid, 'DELETE'),
		pg_get_userbyid(relowner), pg_has_role($2, relowner, 'MEMBER'),
		ARRAY(SELECT part FROM unnest($3::text[]) AS part
			WHERE part::regclass <> c.oid AND NOT (has_table_privilege($2, part, 'SELECT') AND has_table_privilege($2, part, 'DELETE'))),
		ARRAY(SELECT format('%I of %s', conname, conrelid::regclass) FROM pg_constraint
			WHERE confrelid = c.oid AND confdeltype IN ('a', 'r') AND conparentid = 0 ORDER BY 1)
		FROM pg_class c WHERE c.oid = $1::text::regclass`
	var (
		owner       string
		actsAsOwner bool
		denied      []string
	)
	if err := q.QueryRow(ctx, query, t.Quoted(), role, byRow).Scan(&n.MayDelete, &owner, &actsAsOwner, &denied, &n.ForeignKeys); err != nil {
		return nil, fmt.Errorf("read privileges and constraints of %s: %w", t.Name, err)
	}

	dropsPartitions := len(byRow) < len(partitions)
	switch {
	case dropsPartitions && !actsAsOwner:
		n.Grant = "GRANT " + pgquote.Ident(owner) + " TO " + pgquote.Ident(role)
	case len(denied) > 0:
		n.Grant = "GRANT SELECT, DELETE ON " + strings.Join(denied, ", ") + " TO " + pgquote.Ident(role)
	}
	return n, nil
}
