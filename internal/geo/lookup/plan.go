package lookup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// planLifetime is how long a session relies on what the planner has said about a layer. Meanwhile the layer may grow, or gain or lose an index.
const planLifetime = 5 * time.Second

// access is what the planner has said about a layer. Its costs are in the planner's units: 1 for reading the next block, and 4 for a block elsewhere.
type access struct {
	// byIndex means that an index is searched for the id.
	byIndex bool
	// lossy means that the search uses a BRIN index, which finds whole ranges of blocks. measured is set once such a search was tried.
	lossy, measured bool
	// waste is the cost of what a search for one id reads besides its feature. It is 0 for a table with a primary key.
	waste float64
	// whole is the cost of reading the layer once for a batch.
	whole   float64
	expires time.Time
}

// isCheaperTogether reports whether n ids had better be looked up with one read of the layer than one by one.
func (a access) isCheaperTogether(n int) bool { return !a.byIndex || float64(n)*a.waste > a.whole }

// accessTo returns how a layer can be read for a batch. It asks the planner, because the catalog does not say that of a view.
func (s *session) accessTo(ctx context.Context, l layer, rows []*Row) (a access, err error) {
	const shareOfPlanning = 100 // a table of many partitions is slow to plan, and a lossy search slow to measure
	lifetime := func(began time.Time) time.Duration { return min(shareOfPlanning*time.Since(began), time.Minute) }

	a = s.access[l.Table]
	if began := time.Now(); !began.Before(a.expires) {
		switch estimated, err := s.estimate(ctx, l); {
		case err == nil:
			a = estimated
		case !mayBeTimeout(err): // after a timeout or a value error, the look-up itself decides what happens
			return a, err
		}
		a.expires = began.Add(lifetime(began) + s.planLifetime)
	}

	if began := time.Now(); a.lossy && !a.measured && len(rows) > 1 {
		if a, err = s.measure(ctx, l, a, rows[len(rows)/2].ID); err != nil {
			return a, err
		}
		a.measured = true
		if expires := began.Add(lifetime(began) + s.planLifetime); expires.After(a.expires) {
			a.expires = expires
		}
	}

	s.access[l.Table] = a
	return a, nil
}

const (
	// costSettings give plans the units of access, whatever the server's settings are. Operators cost nothing, so the costs are those of reading.
	costSettings = "SET LOCAL seq_page_cost = 1; SET LOCAL random_page_cost = 4; SET LOCAL cpu_tuple_cost = 0.01; SET LOCAL cpu_operator_cost = 0"
	// asBitmapScans makes a plan show the costs of an index and of its table separately.
	asBitmapScans = "SET LOCAL enable_seqscan = off; SET LOCAL enable_indexscan = off"
	explainAll    = "EXPLAIN (FORMAT JSON) SELECT * FROM "
)

// estimate asks the planner about the two ways to read a layer.
//
// It also lets the server plan the prepared statements again. A pooled session has none of ours.
func (s *session) estimate(ctx context.Context, l layer) (access, error) {
	sql := []string{explainAll + l.together("NULL", l.match()), asBitmapScans, explainAll + l.oneByOne("NULL", "0")}
	if !pgsession.Pooled(s.conn) {
		sql = append(sql, "DISCARD PLANS")
	}
	plans, err := s.explain(ctx, 2, sql...)
	if err != nil {
		return access{}, classify("look up "+l.Table.Table, err)
	}
	together, oneByOne := plans[0], plans[1]

	a := access{byIndex: oneByOne.searchesForID(), whole: together.TotalCost}
	if a.byIndex {
		a.lossy, err = s.hasBRIN(ctx, oneByOne.impreciseIndexes())
	}
	a.waste = oneByOne.waste(a.lossy)
	return a, err
}

// hasBRIN reports whether a BRIN index has one of the names. A plan does not name the kind of an index.
func (s *session) hasBRIN(ctx context.Context, names []string) (bool, error) {
	if len(names) == 0 {
		return false, nil
	}
	list, _ := json.Marshal(names) // plain text
	found, err := s.queryText(ctx, `SELECT 'found' FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_am AS a ON a.oid = c.relam
		WHERE a.amname = 'brin' AND c.relname = ANY (ARRAY(SELECT pg_catalog.json_array_elements_text($1::json)::name)) LIMIT 1`, string(list))
	return found != "", err
}

// measure corrects the costs of a lossy layer by searching for one id. The planner can be wrong by the size of the table: it does not know
// which ranges of a BRIN index overlap or lack a summary, nor what a bloom or minmax-multi summary rules out.
//
// A search that finds no feature may have been spared the reading, so the estimate stays then. It also stays if the server refuses the search:
// the look-up itself decides about that error.
func (s *session) measure(ctx context.Context, l layer, a access, id []byte) (access, error) {
	plans, err := s.explain(ctx, 1, explainAll+l.together("NULL", l.matchWithoutIndex()))
	switch {
	case mayBeTimeout(err):
		return a, nil
	case err != nil:
		return a, classify("look up "+l.Table.Table, err)
	}
	a.whole = plans[0].waste(true) // the plan's total would count a view's subqueries for far too many rows, because the match has no statistics

	plans, err = s.explain(ctx, 1, fmt.Sprint("SET LOCAL statement_timeout = ", validityTimeout.Milliseconds()), asBitmapScans,
		"EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) SELECT * FROM "+l.oneByOne("ARRAY["+pgquote.Literal(string(id))+"]", "0")+" WHERE found")
	_, refused := errors.AsType[*pgconn.PgError](err)
	switch {
	case err == nil && plans[0].ActualRows > 0:
		a.waste = plans[0].waste(true)
	case pgerr.Is(err, pgerr.QueryCanceled): // too slow to be repeated for each id
		a.waste = math.Inf(1)
	case err != nil && (!refused || s.conn.IsClosed()):
		return a, classify("look up "+l.Table.Table, err)
	}
	return a, nil
}

// explain runs statements, and returns the plans of the n among them that are EXPLAIN. The caller classifies an error.
func (s *session) explain(ctx context.Context, n int, sql ...string) (plans []planNode, _ error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	results, err := s.conn.Exec(ctx, costSettings+"; SET LOCAL enable_seqscan = on; "+strings.Join(sql, "; ")).ReadAll()
	if err != nil {
		return nil, err
	}

	for _, result := range results {
		var explained [1]struct{ Plan planNode }
		if len(result.Rows) == 1 && json.Unmarshal(result.Rows[0][0], &explained) == nil {
			plans = append(plans, explained[0].Plan)
		}
	}
	if len(plans) != n {
		return nil, errors.New("unexpected answer to EXPLAIN")
	}
	return plans, nil
}
