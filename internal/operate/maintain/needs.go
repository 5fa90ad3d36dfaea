package maintain

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Needs is what an outbox and a role lack for a run.
type Needs struct {
	// Indexes holds the statements that create the missing indexes. A small table does without.
	Indexes []string
	// MayDelete is set if the role may read and delete the rows of the outbox itself.
	MayDelete bool
	// RowSecurity is set if policies may hide rows from the role.
	RowSecurity bool
	// Grant is the statement that gives the role what it lacks on the partitions, or "".
	Grant string
	// Owner names the table's owner, if the role must act as that owner and does not. Grant is then "" if no membership is possible.
	Owner string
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

	query := `SELECT has_table_privilege($2::name, c.oid, 'SELECT') AND has_table_privilege($2, c.oid, 'DELETE'),
		` + pgcatalog.HidesRows("c", "(SELECT oid FROM pg_roles WHERE rolname = $2)") + `,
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
	if err := q.QueryRow(ctx, query, t.Quoted(), role, byRow).Scan(&n.MayDelete, &n.RowSecurity, &owner, &actsAsOwner, &denied, &n.ForeignKeys); err != nil {
		return nil, fmt.Errorf("read privileges and constraints of %s: %w", t.Name, err)
	}

	dropsPartitions := len(byRow) < len(partitions)
	switch {
	case dropsPartitions && !actsAsOwner:
		n.Owner = owner
		n.Grant, err = joinOwner(ctx, q, owner, role)
	case len(denied) > 0:
		n.Grant = "GRANT SELECT, DELETE ON " + strings.Join(denied, ", ") + " TO " + pgquote.Ident(role)
	}
	return n, err
}

// joinOwner returns the statement that makes a role a member of an owner. It returns "" if the owner is a member of that role, because
// PostgreSQL refuses a cycle. From PostgreSQL 16 on, an owner who has created the role is such a member, unless it is a superuser.
func joinOwner(ctx context.Context, q *pgx.Conn, owner, role string) (string, error) {
	// pg_has_role would take a superuser for a member of every role.
	const query = `WITH RECURSIVE joined (id) AS (
			SELECT oid FROM pg_roles WHERE rolname = $1
			UNION SELECT roleid FROM pg_auth_members JOIN joined ON member = id)
		SELECT EXISTS (SELECT FROM joined WHERE pg_get_userbyid(id) = $2)`
	var isCycle bool
	if err := q.QueryRow(ctx, query, owner, role).Scan(&isCycle); err != nil {
		return "", fmt.Errorf("read the memberships of role %s: %w", owner, err)
	}
	if isCycle {
		return "", nil
	}
	return "GRANT " + pgquote.Ident(owner) + " TO " + pgquote.Ident(role), nil
}

// RunAsOwner returns the advice that needs no membership.
func RunAsOwner(owner string) string {
	return "run tidegate maintain as the table's owner, " + owner + ", by passing that role's URL with --postgres-url"
}
