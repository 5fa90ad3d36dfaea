package tenants_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// kind is what happens to an outbox.
type kind string

const (
	exclusiveLock kind = "locked in ACCESS EXCLUSIVE mode"
	shareLock     kind = "locked in SHARE mode"
	queuedLock    kind = "behind a queued lock"
	widened       kind = "given a column"
	rewritten     kind = "rewritten"
	backlog       kind = "behind a backlog"

	unfit   kind = "without a mapped column"
	revoked kind = "without a grant"
	dropped kind = "dropped"
)

var (
	locks    = []kind{exclusiveLock, shareLock, queuedLock}
	everyday = []kind{exclusiveLock, shareLock, queuedLock, widened, rewritten, backlog, backlog}
	// mistakes make the set-up wrong. A plan has at most one.
	mistakes = []kind{unfit, revoked, dropped}
)

// trouble is a kind for the outbox of one tenant. It lasts until the end of the steps.
type trouble struct {
	kind   kind
	tenant int
}

func (t trouble) String() string { return t.table() + " is " + string(t.kind) }

func (t trouble) table() string { return tableOf(t.tenant) }

func (t trouble) isLock() bool { return slices.Contains(locks, t.kind) }

func (t trouble) isMistake() bool { return slices.Contains(mistakes, t.kind) }

func tableOf(tenant int) string { return fmt.Sprintf("t%d.outbox", tenant) }

// ending is how a step ends the oldest instance, before it starts a new one.
type ending string

const (
	stopped ending = "restart"
	killed  ending = "kill and restart"
)

// step is one of a trouble, a restart and a second instance. With both a trouble and an ending, the trouble begins while the instance is down.
type step struct {
	trouble trouble
	ending  ending
	second  bool
}

func (s step) String() string {
	var parts []string
	if s.ending != "" {
		parts = append(parts, string(s.ending))
	}
	if s.trouble.kind != "" {
		parts = append(parts, s.trouble.String())
	}
	if s.second {
		parts = append(parts, "a second instance")
	}
	return strings.Join(parts, ", while ")
}

// plan is what a seed draws. Tenants are numbered from 0.
type plan struct {
	mode    env.Mode
	tenants int
	steps   []step
}

func (p plan) String() string { return fmt.Sprintf("%s, %d outboxes: %q", p.mode, p.tenants, p.steps) }

// troubles reports whether any step concerns the outbox of a tenant.
func (p plan) troubles(tenant int) bool {
	return slices.ContainsFunc(p.steps, func(s step) bool { return s.trouble.kind != "" && s.trouble.tenant == tenant })
}

func draw(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	p := plan{mode: env.Modes()[seed%3], tenants: pick(random, []int{8, 12, 20, 40})}
	endings := []ending{stopped, killed}

	kinds := []kind{pick(random, locks)}
	for range 1 + random.IntN(2) {
		kinds = append(kinds, pick(random, everyday))
	}
	random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	victims := random.Perm(p.tenants)
	troubled := func(k kind) step {
		s := step{trouble: trouble{k, victims[0]}}
		if victims = victims[1:]; random.IntN(4) == 0 {
			s.ending = pick(random, endings)
		}
		return s
	}
	for _, k := range kinds {
		p.steps = append(p.steps, troubled(k))
	}

	p.steps = append(p.steps, step{ending: pick(random, endings)})
	if random.IntN(2) == 0 {
		p.steps = slices.Insert(p.steps, random.IntN(len(p.steps)+1), step{second: true})
	}
	if random.IntN(2) == 0 {
		p.steps = append(p.steps, troubled(pick(random, mistakes)))
		if random.IntN(3) > 0 {
			p.steps = append(p.steps, step{ending: pick(random, endings)})
		}
	}
	return p
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }
