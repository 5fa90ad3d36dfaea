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

// access is what the planner has said about a layer. Its costs are in the planner's units: 1 for reading the next block, and 4 for a block elsewhere.
type access struct {
	// byIndex means that an index is searched for the id.
	byIndex bool
	// waste is the cost of what a search for one id reads besides its feature. It is 0 for a table with a primary key.
	waste float64
	// whole is the cost of reading the layer once for a batch.
	whole   float64
	expires time.Time
}

// isCheaperTogether reports whether n ids had better be looked up with one read of the layer than one by one.
func (a access) isCheaperTogether(n int) bool { return !a.byIndex || float64(n)*a.waste > a.whole }

// accessTo returns how a layer can be read. It asks the planner, because the catalog does not say that of a view.
func (s *session) accessTo(ctx context.Context, l layer) (access, error) {
	a, began := s.access[l.Table], time.Now()
	if began.Before(a.expires) {
		return a, nil
	}

	together, oneByOne, err := s.explain(ctx, l)
	switch {
	case err == nil:
		a = access{byIndex: oneByOne.searchesForID(), waste: oneByOne.waste(), whole: together.TotalCost}
	case !mayBeTimeout(err): // after a timeout or a value error, the look-up itself decides what happens
		return a, err
	}

	const shareOfPlanning = 100 // a table of many partitions is slow to plan
	a.expires = began.Add(min(shareOfPlanning*time.Since(began), time.Minute) + s.planLifetime)
	s.access[l.Table] = a
	return a, nil
}

// explain returns the plans for the two ways to read a layer. Operators cost nothing in them, so their costs are those of reading. The second plan has
// bitmap scans, which show the costs of an index and of its table separately.
//
// It also lets the server plan the prepared statements again. A pooled session has none of ours.
func (s *session) explain(ctx context.Context, l layer) (together, oneByOne planNode, _ error) {
	const explain = "EXPLAIN (FORMAT JSON) SELECT * FROM "
	sql := []string{
		"SET LOCAL cpu_operator_cost = 0",
		"SET LOCAL enable_seqscan = on", explain + l.together("NULL"),
		"SET LOCAL enable_seqscan = off", "SET LOCAL enable_indexscan = off", explain + l.oneByOne("NULL", "0"),
	}
	if !pgsession.Pooled(s.conn) {
		sql = append(sql, "DISCARD PLANS")
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	results, err := s.conn.Exec(ctx, strings.Join(sql, "; ")).ReadAll()
	if err != nil {
		return together, oneByOne, classify("look up "+l.Table.Table, err)
	}

	var plans []planNode
	for _, result := range results {
		var explained [1]struct{ Plan planNode }
		if len(result.Rows) == 1 && json.Unmarshal(result.Rows[0][0], &explained) == nil {
			plans = append(plans, explained[0].Plan)
		}
	}
	if len(plans) != 2 {
		return together, oneByOne, fmt.Errorf("look up %s: unexpected answer to EXPLAIN", l.Table.Table)
	}
	return plans[0], plans[1], nil
}

// planNode is a step of a plan, as EXPLAIN writes it.
type planNode struct {
	Relationship string `json:"Parent Relationship"`
	Relation     string `json:"Relation Name"`
	CTE          string `json:"CTE Name"`
	IndexCond    string `json:"Index Cond"`
	RecheckCond  string `json:"Recheck Cond"`
	Filter       string
	StartupCost  float64 `json:"Startup Cost"`
	TotalCost    float64 `json:"Total Cost"`
	Rows         float64 `json:"Plan Rows"`
	Plans        []planNode
}

// searchesForID reports whether any step searches an index for the id.
func (n planNode) searchesForID() bool {
	return strings.Contains(n.IndexCond, idsAlias) || slices.ContainsFunc(n.Plans, planNode.searchesForID)
}

// A search in an index needs a block of the index, and a block of the table for each row that it finds.
const costOfSearch, costOfFoundRow = 5, 5

// waste returns the cost of all scans of tables, beyond what finding their rows by an index would need. A table without an index causes it, and so
// does an index whose first column is not the id. Subqueries in expressions do not count, because they run as often if the layer is read once.
func (n planNode) waste() float64 {
	own, below := n.TotalCost-n.StartupCost, 0.0
	for _, child := range n.Plans {
		switch child.Relationship {
		case "InitPlan":
		case "SubPlan":
			own -= n.Rows * child.TotalCost
		default:
			below += child.waste()
		}
	}

	switch {
	case n.RecheckCond != "" && !strings.Contains(n.Filter, idsAlias): // all rows that the index has found belong to the feature
		own = 0
	case n.IndexCond != "" || n.RecheckCond != "":
		own -= costOfSearch + n.Rows*costOfFoundRow
	case n.Relation == "" && n.CTE == "":
		own = 0
	}
	return max(own, 0) + below
}
