package tenants_test

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// moment is what the bridge does when a tenant leaves.
type moment string

const (
	whileRunning moment = "while the bridge runs"
	whileDown    moment = "while the bridge is down"
	afterAKill   moment = "after a kill"
	beforeAKill  moment = "just before a kill"
)

// way is how the tables of a tenant are dropped. With the last two, the bridge meets the state between the drops.
type way string

const (
	wholeSchema   way = "drops its schema"
	outboxFirst   way = "drops its outbox first"
	featuresFirst way = "drops its features first"
)

// departure is a tenant that leaves.
type departure struct {
	tenant int
	moment moment
	way    way
	// pending is how many rows each tenant commits just before. With together, that is in the transaction of the drop.
	pending  int
	together bool
	// parked gives the tenant a parked row, and another behind it.
	parked bool
	// renamed is a table of a remaining tenant, which has another name from the drop until the bridge has met that, or "".
	renamed       string
	renamedTenant int
	// unlists is set if the entries of all that have left are removed afterwards.
	unlists bool
}

func (d departure) String() string {
	parts := []string{fmt.Sprintf("t%d %s %s", d.tenant, d.way, d.moment), fmt.Sprint(d.pending, " pending rows")}
	add := func(has bool, text string) {
		if has {
			parts = append(parts, text)
		}
	}
	add(d.together, "in one transaction")
	add(d.parked, "a parked row")
	add(d.renamed != "", d.renamed+" is renamed")
	add(d.unlists, "its entry is removed")
	return strings.Join(parts, ", ")
}

// departures is what a seed draws.
type departures struct {
	mode    env.Mode
	tenants int
	// geometry has outboxes[].geometry for each tenant whose outbox is one of features.
	geometry  map[int]string
	instances int
	leaving   []departure
}

func (p departures) String() string {
	return fmt.Sprintf("%s, %d outboxes, features %v, %d instances: %q", p.mode, p.tenants, p.geometry, p.instances, p.leaving)
}

func featuresOf(tenant int) string { return fmt.Sprintf("t%d.features", tenant) }

func drawDepartures(seed uint64, polls bool) departures {
	random := rand.New(rand.NewPCG(seed, 1))
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	p := departures{mode: pick(random, []env.Mode{env.Mark, env.Delete}), tenants: 5 + random.IntN(2), geometry: map[int]string{}, instances: 1}
	geometries := []string{"lookup", "lookup"}
	if !polls {
		p.mode, geometries[1] = env.Slot, "wal"
	}
	if oneIn(4) {
		p.instances++
	}

	// The first tenants in this order leave, and the last one stays. If there are features at all, the first and the last have some.
	order := random.Perm(p.tenants)
	stays := order[p.tenants-1]
	if oneIn(2) {
		for _, tenant := range order {
			if tenant == order[0] || tenant == stays || oneIn(2) {
				p.geometry[tenant] = pick(random, geometries)
			}
		}
	}

	for _, tenant := range order[:1+random.IntN(2)] {
		d := departure{
			tenant: tenant, moment: pick(random, []moment{whileRunning, whileDown, afterAKill, beforeAKill}), way: pick(random, []way{wholeSchema, outboxFirst}),
			pending: pick(random, []int{0, 1, 2 * batchRows, 2 * batchRows}), together: oneIn(3), parked: oneIn(3), unlists: oneIn(3),
		}
		if p.geometry[tenant] != "" && oneIn(3) {
			d.way = featuresFirst
		}
		if oneIn(4) {
			d.renamedTenant, d.renamed = stays, tableOf(stays)
			if p.geometry[stays] == "lookup" && oneIn(2) {
				d.renamed = featuresOf(stays)
			}
		}
		p.leaving = append(p.leaving, d)
	}
	return p
}
