package natstier

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"
)

// Plan returns the number of replicas for each store that does not exist yet, by its name. Those without a configured number get the same:
// the best one if the account has room for all of them to have it, and otherwise 1. Stores that exist count too, so the choice stays while one
// after the other is created. servers is an upper bound for the servers that can hold a stream, or 0. info may be nil.
func Plan(info *jetstream.AccountInfo, stores []Store, servers int) map[string]int {
	best := max(Choose(info, servers == 1), 1)
	chosen, byItself := best, false
	switch {
	case best == 1 || !Allows(info, 1): // there is no choice
	case servers > 0 && servers < best:
		chosen = 1
	case !allFit(info, stores, best):
		// Each tier has its own room, so the stores may fit only into both together.
		chosen, byItself = 1, len(info.Tiers) > 0 && !allFit(info, stores, 1)
	}

	plan, account := map[string]int{}, NewAccount(info, stores)
	for _, s := range stores {
		if s.Existing != nil {
			continue
		}
		plan[s.Name] = cmp.Or(s.Replicas, chosen)
		if !byItself {
			continue
		}
		if exceeded, _ := account.Reserve(cmp.Or(s.Replicas, best), s.Size); exceeded == NoLimit {
			plan[s.Name] = cmp.Or(s.Replicas, best)
		} else {
			account.add(-1, cmp.Or(s.Replicas, best), s.Size)
		}
	}
	return plan
}

// allFit reports whether the account has room for all stores, if each without a configured number had at least replicas.
func allFit(info *jetstream.AccountInfo, stores []Store, replicas int) bool {
	if info == nil {
		return true
	}
	account := NewAccount(info, stores)
	foreign, sized := int64(info.ReservedStore), 0
	var needing []Store
	for _, s := range stores {
		if s.Existing != nil {
			foreign -= s.reserves()
			if s.Replicas > 0 || s.Existing.Replicas >= replicas {
				continue
			}
			account.add(-1, s.Existing.Replicas, s.reserves())
		}
		needing = append(needing, s)
		if s.reserves() > 0 {
			sized++
		}
	}
	// The replicas of other applications' streams are not known. The server refuses one store that is too large for them, but of several,
	// the first could take the room of the rest. So then they are taken to have as many.
	if sized > 1 && !account.hasTiers() {
		account.unreported += max(foreign, 0) * int64(replicas-1)
	}

	for _, s := range needing {
		if exceeded, _ := account.Reserve(cmp.Or(s.Replicas, replicas), s.reserves()); exceeded != NoLimit {
			return false
		}
	}
	return true
}
