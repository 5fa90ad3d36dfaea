package detect

import (
	"slices"
	"strings"
)

// withoutChildren drops the outboxes that inherit from another one, whose queries return their rows too.
// It sets Inherited and adds a note on each outbox that has children. It reuses the memory of taken.
func withoutChildren(taken []*guess, all []*relation) []*guess {
	children, below := map[string][]string{}, map[string]bool{}
	for _, t := range all {
		for _, parent := range t.Parents {
			children[parent] = append(children[parent], t.Name)
		}
	}
	var descend func(name string)
	descend = func(name string) {
		for _, child := range children[name] {
			if !below[child] {
				below[child] = true
				descend(child)
			}
		}
	}
	for _, g := range taken {
		descend(g.Table)
		if own := children[g.Table]; own != nil {
			g.Inherited = true
			g.note("Tables inherit from it, such as " + own[0] + ". Polling includes their rows, so they get no entry. A slot cannot publish it.")
		}
	}
	return slices.DeleteFunc(taken, func(g *guess) bool { return below[g.Table] })
}

// tellApart gives a header to outboxes that have one name in several schemas, as those of tenants have.
func tellApart(taken []*guess) {
	uses := map[string]int{}
	for _, g := range taken {
		uses[g.t.bareName()]++
	}
	for _, g := range taken {
		if uses[g.t.bareName()] < 2 {
			continue
		}
		schema, _, _ := strings.Cut(g.Table, ".")
		g.extra["Outbox-Schema"], g.Keys["headers"] = field{Value: schema}, g.extra
		g.note("Another schema has an outbox of this name, and both may use the same subjects. The header Outbox-Schema tells their events apart. " +
			"If a consumer may read only one tenant, write the tenant into subject. " +
			"One outbox with a column tenant is simpler, because a new tenant then needs no entry.")
	}
}
