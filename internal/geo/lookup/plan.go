package lookup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// planLifetime is how long a session relies on what the planner has said about a layer. Meanwhile the layer may grow, or gain or lose an index.
const planLifetime = 5 * time.Second

// access says how a session reads a layer.
type access struct {
	// byIndex means that an index finds each feature. Otherwise the layer is read once for a whole batch.
	byIndex bool
	expires time.Time
}

// readsByIndex reports whether an index finds each feature of a layer. It asks the planner, because the catalog does not say that of a view.
func (s *session) readsByIndex(ctx context.Context, l layer) (bool, error) {
	known, began := s.access[l.Table], time.Now()
	if began.Before(known.expires) {
		return known.byIndex, nil
	}

	plan, err := s.explain(ctx, l)
	switch {
	case err == nil:
		known.byIndex = plan.searchesForID() && !plan.readsMuch()
	case !mayBeTimeout(err): // after a timeout or a value error, the look-up itself decides what happens
		return false, err
	}

	const shareOfPlanning = 100 // a table of many partitions is slow to plan
	known.expires = began.Add(min(shareOfPlanning*time.Since(began), time.Minute) + s.planLifetime)
	s.access[l.Table] = known
	return known.byIndex, nil
}

// explain returns the plan for searching a layer by its indexes. Operators cost nothing in it, so that its costs are those of reading. It also lets the
// server plan the prepared statements again. A pooled session has none of ours.
func (s *session) explain(ctx context.Context, l layer) (planNode, error) {
	sql := "SET LOCAL enable_seqscan = off; SET LOCAL cpu_operator_cost = 0; EXPLAIN (FORMAT JSON) SELECT * FROM " + l.oneByOne("NULL", "0")
	if !pgsession.Pooled(s.conn) {
		sql = "DISCARD PLANS; " + sql
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return planNode{}, classify("look up "+l.Table.Table, err)
	}

	var plans [1]struct{ Plan planNode }
	if err := json.Unmarshal(results[len(results)-1].Rows[0][0], &plans); err != nil {
		return planNode{}, fmt.Errorf("read the plan for %s: %w", l.Table.Table, err)
	}
	return plans[0].Plan, nil
}

// planNode is a step of a plan, as EXPLAIN writes it.
type planNode struct {
	Relationship string  `json:"Parent Relationship"`
	Relation     string  `json:"Relation Name"`
	IndexCond    string  `json:"Index Cond"`
	RecheckCond  string  `json:"Recheck Cond"`
	StartupCost  float64 `json:"Startup Cost"`
	TotalCost    float64 `json:"Total Cost"`
	Rows         float64 `json:"Plan Rows"`
	Plans        []planNode
}

// searchesForID reports whether any step searches an index for the id.
func (n planNode) searchesForID() bool {
	return strings.Contains(n.IndexCond, idsAlias) || slices.ContainsFunc(n.Plans, planNode.searchesForID)
}

// In the planner's units, reading the next block costs 1, and reading a block at another place costs 4.
const (
	// smallScan is what a scan may cost although it is repeated for each id, such as that of a short list which a view joins.
	smallScan = 50
	// costOfFoundRow is what a scan may cost in addition for each row that it finds by an index.
	costOfFoundRow = 5
)

// readsMuch reports whether the plan has a scan that is too large to repeat for each id. That may be a table without an index, or an index whose
// first column is not the id. Subqueries in expressions do not count, because they run no more often than when the layer is read for a whole batch.
func (n planNode) readsMuch() bool {
	cost, isScan := n.TotalCost-n.StartupCost, true
	for _, child := range n.Plans {
		switch child.Relationship {
		case "InitPlan":
		case "SubPlan":
			cost -= n.Rows * child.TotalCost
		default:
			if child.readsMuch() {
				return true
			}
			isScan = n.Relation != ""
		}
	}

	if n.IndexCond != "" || n.RecheckCond != "" {
		cost -= n.Rows * costOfFoundRow
	}
	return isScan && cost > smallScan
}
