package detect

import (
	"cmp"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// setOrder sets order_by, unless the default is right. Without any order, it proposes a column.
func (g *guess) setOrder() {
	if g.Keys["order_by"] != nil || g.hasDefaultOrder() {
		return
	}

	switch counter := counterOf(g.t, g.id, g.created); {
	case counter != nil: // such as global_position beside a uuid
		g.Keys["order_by"] = counter.Name
	case g.created == nil: // Debezium's outbox has only a uuid
		g.Numbering = outboxsql.AddColumn(g.Table, outboxsql.Seq)
		g.NotPolled = cmp.Or(g.NotPolled, "no column orders its rows: "+g.Numbering)
	case g.numbersEvents(): // an event store without a global position
		g.Keys["order_by"] = []string{g.version.Name, g.created.Name}
	case g.version != nil: // events of one transaction have the same time
		g.Keys["order_by"] = []string{g.created.Name, g.version.Name}
	default:
		g.Keys["order_by"] = g.created.Name
	}
}

// hasDefaultOrder reports whether the column that orders rows without order_by is the best: seq, or else an integer id.
// A table with a column seq is judged by that alone, because the default then ignores the id.
func (g *guess) hasDefaultOrder() bool {
	counter := counterOf(g.t, g.id, g.created)
	noOtherCounter := func(c *column) bool { return counter == nil || counter == c }

	if seq := g.t.column(outboxsql.Seq); seq != nil {
		mayGrow := noOtherCounter(seq) && !g.seqFalls
		return seq.Counted || mayGrow
	}
	return idOrders(g.id, g.created) && noOtherCounter(g.id)
}

// counterOf returns the column that numbers all rows, or nil. An id counts only if idOrders.
func counterOf(r *relation, id, created *column) *column {
	uniqueNumber := func(c *column) bool { return c.isInteger() && c.Unique }
	c := cmp.Or(r.find((*column).isCounter), r.named(sequenceNames, uniqueNumber))
	if c == id && !idOrders(id, created) {
		return nil
	}
	return c
}

// idOrders reports whether the id is taken to grow. One that the application assigns may come from a block or a range for each
// instance, so a time is the better guess.
func idOrders(id, created *column) bool { return id.isInteger() && (id.Counted || created == nil) }

// numbersEvents reports whether each event of an aggregate has a version of its own.
func (g *guess) numbersEvents() bool {
	if g.version == nil || !g.version.NotNull {
		return false
	}
	aggregate := []string{g.aggregateType.name(), g.aggregateID.name()}
	return g.isUnique(append(aggregate, g.version.Name)...) && !g.isUnique(aggregate...)
}
