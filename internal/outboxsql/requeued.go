package outboxsql

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
)

const (
	// cheapPlan is about the planner's cost of reading a SmallTable.
	cheapPlan = SmallTable / 8192
	// disabledCost is what the planner adds to the cost of a disabled scan, up to PostgreSQL 17.
	disabledCost = 1e10
	// mostCandidates is how many rows a frequent search for requeued rows may read.
	mostCandidates = 10_000
)

// PreferIndexes makes the rest of a transaction use plain index scans. The planner does not know that hardly any old row is pending.
func PreferIndexes(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, SetLocal("enable_seqscan = off", "enable_bitmapscan = off", "max_parallel_workers_per_gather = 0"))
	return err
}

// candidates selects the rows whose xmin the search for requeued rows has to read.
func (b Boundary) candidates(t *Table) string {
	where := b.Withheld.bounded(t)
	if t.MarkColumn() != "" {
		where = And(where, t.Published.isPending(t.types().base(t.MarkColumn()), t.flagged()))
	}
	return "SELECT t.xmin" + t.From() + " WHERE " + where
}

// RequeuedIndexes returns the statements that create the indexes which the search for requeued rows lacks. It calls PreferIndexes, asks
// the planner, and reads no row. Each partition gets an index of its own, because one on their parent would block writers. It returns none if the
// search is cheap without them.
func (b Boundary) RequeuedIndexes(ctx context.Context, tx pgx.Tx, t *Table) ([]string, error) {
	if err := PreferIndexes(ctx, tx); err != nil {
		return nil, err
	}
	var plan string
	if err := tx.QueryRow(ctx, "EXPLAIN (VERBOSE, FORMAT JSON) "+b.candidates(t), pgx.QueryExecModeExec).Scan(&plan); err != nil {
		return nil, fmt.Errorf("plan the search for requeued rows of %s: %w", t.Name, err)
	}

	key := b.Withheld.Column
	if key == "" {
		key = t.CreatedName()
	}
	const otherScans = `SELECT format('%I.%I', scan ->> 'Schema', scan ->> 'Relation Name'), (scan ->> 'Total Cost')::float8
		FROM jsonb_path_query($1::text::jsonb, 'strict $.** ? (exists (@."Relation Name"))') AS scan
		WHERE NOT EXISTS (SELECT FROM (SELECT c.oid FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = (scan ->> 'Schema')::name AND c.relname = (scan ->> 'Index Name')::name AND i.indpred IS NOT NULL OFFSET 0) AS used
			WHERE pg_get_indexdef(used.oid, 1, false) = quote_ident($2))` // for OFFSET, see validIndexesOf

	var (
		create      []string
		table       string
		cost, total float64
	)
	rows, _ := tx.Query(ctx, otherScans, plan, key) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&table, &cost}, func() error {
		total += math.Mod(cost, disabledCost)
		create = append(create, "CREATE INDEX CONCURRENTLY ON "+table+" ("+ident(key)+")"+pendingIndexOf(t.Spec).where(t.markKind()))
		return nil
	})
	if err != nil || total <= cheapPlan {
		return nil, err
	}
	return create, nil
}

// HasFewCandidates reports whether an index leaves the search for requeued rows little to read. It does not if many rows were pending at
// the takeover, and have stayed so. Call it after RequeuedIndexes has returned none.
func (b Boundary) HasFewCandidates(ctx context.Context, tx pgx.Tx, t *Table) (few bool, err error) {
	query := fmt.Sprint("SELECT count(*) <= ", mostCandidates, " FROM (", b.candidates(t), " LIMIT ", mostCandidates+1, ") AS candidate")
	err = tx.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&few)
	return few, err
}
