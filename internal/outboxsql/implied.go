package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// The planner uses a partial index only if it can prove its condition from that of the query. It proves status <> 'SENT' from status = 'NEW', but
// not NOT sent from sent IS NOT TRUE. With proving set, the plan of a counterexample matches provenEmpty exactly if it has such a proof. That needs
// neither statistics nor a privilege on the table.
const (
	proving     = "SET LOCAL constraint_exclusion = on"
	provenEmpty = `$[0].Plan ? (@."Node Type" == "Result")`
)

// counterexample returns the EXPLAIN for rows of a table that meet a query's condition, and not that of an index.
func counterexample(table, query, index string) string {
	return "EXPLAIN (FORMAT JSON) SELECT FROM unnest(NULL::" + table + "[]) AS t WHERE " + query + " AND (" + index + ") IS NOT TRUE"
}

// conditionsOf returns a query for the conditions that name the mark, in the indexes of a table and its partitions.
func (x pendingIndex) conditionsOf(oid string) string {
	return `SELECT DISTINCT expr FROM (SELECT pg_get_expr(indpred, indrelid) AS expr FROM pg_index
      WHERE indrelid = ANY (ARRAY(` + pgcatalog.Parts(oid) + `)) OFFSET 0) AS i
      WHERE position(quote_ident(nullif(` + Literal(x.column) + `, '')) IN expr) > 0`
}

// unfitConditions returns those results of conditionsOf that the planner cannot use for the unpublished rows, as after a change of
// published.pending. A condition that the role cannot read counts as fit.
func unfitConditions(ctx context.Context, q Querier, t *Table, conditions []string) ([]string, error) {
	if !t.Has(t.MarkColumn()) {
		return nil, nil
	}

	var unfit []string
	for _, condition := range conditions {
		fits, err := implies(ctx, connOf(q), t, condition)
		if refused := pgerr.Code(err) != "" && !pgsession.IsLockTimeout(err); err != nil && !refused {
			return nil, fmt.Errorf("check an index of %s: %w", t.Name, err)
		}
		if err == nil && !fits {
			unfit = append(unfit, condition)
		}
	}
	return unfit, nil
}

// implies reports whether the planner can prove a condition for unpublished rows. It leaves a transaction of conn as it was, also after an error.
func implies(ctx context.Context, conn *pgx.Conn, t *Table, condition string) (proven bool, err error) {
	if condition == "("+pendingIndexOf(t.Spec).pendingSQL(t.markKind())+")" {
		return true, nil
	}

	begin, undo := "SAVEPOINT proof", "ROLLBACK TO proof; RELEASE proof"
	if conn.PgConn().TxStatus() == 'I' {
		begin, undo = "BEGIN", "ROLLBACK"
	}
	if err := conn.PgConn().Exec(ctx, begin+"; "+proving).Close(); err != nil {
		return false, err
	}

	var plan string
	err = conn.QueryRow(ctx, counterexample(t.Quoted(), t.Unpublished(), condition), pgx.QueryExecModeExec).Scan(&plan)
	if err == nil {
		err = conn.QueryRow(ctx, "SELECT $1::text::jsonb @? "+Literal(provenEmpty), plan).Scan(&proven)
	}
	return proven, errors.Join(err, conn.PgConn().Exec(ctx, undo).Close())
}

// findsPending reports whether some index leads to the pending rows, and past the published ones. unfit is the result of unfitConditions.
func (t *Table) findsPending(indexes Indexes, unfit []string) bool {
	namesValues := len(t.Published.Pending) > 0 || (t.Published.Done == "" && !t.flagged())
	if namesValues && indexes.Find(t.MarkColumn()) {
		return true
	}
	return slices.ContainsFunc(indexes, func(i Index) bool {
		return i.Where != "" && !slices.ContainsFunc(unfit, func(condition string) bool { return "("+condition+")" == i.Where })
	})
}
