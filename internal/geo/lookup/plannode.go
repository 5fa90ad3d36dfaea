package lookup

import (
	"slices"
	"strings"
)

// planNode is a step of a plan, as EXPLAIN writes it.
type planNode struct {
	Relationship string `json:"Parent Relationship"`
	Relation     string `json:"Relation Name"`
	CTE          string `json:"CTE Name"`
	Index        string `json:"Index Name"`
	IndexCond    string `json:"Index Cond"`
	RecheckCond  string `json:"Recheck Cond"`
	Filter       string
	StartupCost  float64 `json:"Startup Cost"`
	TotalCost    float64 `json:"Total Cost"`
	Rows         float64 `json:"Plan Rows"`
	Plans        []planNode

	// Only a plan that was executed has these. Loops is nil otherwise. The rows are those of one loop, and the blocks those of all.
	Loops       *float64 `json:"Actual Loops"`
	ActualRows  float64  `json:"Actual Rows"`
	LossyBlocks float64  `json:"Lossy Heap Blocks"`
	Rechecked   float64  `json:"Rows Removed by Index Recheck"`
}

// searchesForID reports whether any step searches an index for the id.
func (n planNode) searchesForID() bool {
	return strings.Contains(n.IndexCond, idsAlias) || slices.ContainsFunc(n.Plans, planNode.searchesForID)
}

// impreciseIndexes returns the names of the indexes that find more rows than their bitmap scans return. A lossy index does, and so may any other
// if the scan has a filter.
func (n planNode) impreciseIndexes() (names []string) {
	for _, child := range n.Plans {
		if n.RecheckCond != "" && child.Relationship == "Outer" && child.Rows > n.Rows {
			names = append(names, child.indexes()...)
		} else {
			names = append(names, child.impreciseIndexes()...)
		}
	}
	return names
}

// indexes returns the names of all indexes that n and its steps search.
func (n planNode) indexes() (names []string) {
	if n.Index != "" {
		names = append(names, n.Index)
	}
	for _, child := range n.Plans {
		names = append(names, child.indexes()...)
	}
	return names
}

// costOfRow is cpu_tuple_cost in costSettings.
const costOfRow = 0.01

// A search in an index needs a block of the index, and a block of the table for each row that it finds.
const costOfSearch, costOfFoundRow = 5, 5

// waste returns the cost of all scans of tables, beyond what finding their rows by an index would need. A table without an index causes it, and so
// do a lossy index and one whose first column is not the id. Subqueries in expressions do not count, because they run as often if the layer is read once.
// lossy means that the imprecise indexes are taken for lossy ones, unless the plan was executed and so tells.
func (n planNode) waste(lossy bool) float64 {
	own, below := n.TotalCost-n.StartupCost, 0.0
	for _, child := range n.Plans {
		switch child.Relationship {
		case "InitPlan":
		case "SubPlan":
			own -= n.Rows * child.TotalCost
		default:
			below += child.waste(lossy)
		}
	}

	mayReadMore := lossy && n.Loops == nil && len(n.impreciseIndexes()) > 0
	switch {
	case n.Loops != nil && *n.Loops == 0: // as for a partition that cannot have the id
		return 0
	case n.LossyBlocks > 0:
		own = n.LossyBlocks + *n.Loops*n.Rechecked*costOfRow
	case n.RecheckCond != "" && !mayReadMore && !strings.Contains(n.Filter, idsAlias): // all rows that the index has found belong to the feature
		own = 0
	case n.IndexCond != "" || n.RecheckCond != "":
		own -= costOfSearch + n.Rows*costOfFoundRow
	case n.Relation == "" && n.CTE == "":
		own = 0
	}
	return max(own, 0) + below
}
