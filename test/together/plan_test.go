package together_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// state is what the actors find.
type state string

const (
	firstStart   state = "first start"
	lostSlot     state = "lost slot"
	droppedSlot  state = "dropped slot"
	purgedStream state = "purged stream"
	restart      state = "restart" // no incident: only drawEndless has it
)

// outbox says what happens to rows, apart from what polling does.
type outbox string

const (
	kept     outbox = "kept"
	marked   outbox = "marked"   // a former relay has marked some rows before the first start
	cleaned  outbox = "cleaned"  // a job deletes new rows, although the configuration says that they are kept
	deleting outbox = "deleting" // the application deletes its rows at once: outboxes[].rows is deleted
)

// role is the command line of an actor.
type role string

const (
	replica    role = "run"
	recoverer  role = "recover --yes"
	replayer   role = "replay"
	accepter   role = "accept --yes"
	repairer   role = "verify --repair"
	remover    role = "remove --yes app --force"
	maintainer role = "maintain"

	// These only look at the outcome.
	planner  role = "recover"
	verifier role = "verify"
)

// request is a kind of request at which an actor can be held.
type request struct {
	toNATS  bool
	pattern string
	most    int    // the seed chooses one of the first so many
	after   string // they are counted from the first request that matches this
}

const (
	statement = `(?i)select|begin|commit`
	creation  = `CREATE_REPLICATION_SLOT`
	keyWrite  = `PUB \S*\$KV\.\S+ _INBOX`
)

var (
	earlySQL   = request{pattern: statement, most: 8}
	anySQL     = request{pattern: statement, most: 40}
	snapshot   = request{pattern: `(?i)repeatable read`, most: 1}
	dropSlot   = request{pattern: `(?i)drop_replication_slot`, most: 1}
	createSlot = request{pattern: creation, most: 1}
	newSlotSQL = request{pattern: statement, most: 4, after: creation}
	takeSlot   = request{pattern: `START_REPLICATION`, most: 1}
	earlyNATS  = request{toNATS: true, pattern: `PUB `, most: 8}
	anyNATS    = request{toNATS: true, pattern: `PUB `, most: 40}
	firstKey   = request{toNATS: true, pattern: keyWrite, most: 1}
	anyKey     = request{toNATS: true, pattern: keyWrite, most: 5}
	publishRow = request{toNATS: true, pattern: `PUB outbox\.`, most: 1}

	// These reach to the end of a start, and include its logins.
	allSQL  = request{pattern: `(?s).`, most: 130}
	allNATS = request{toNATS: true, pattern: `(?s).`, most: 80}
)

func (r request) String() string {
	if r.after != "" {
		return r.pattern + " after " + r.after
	}
	return r.pattern
}

// plan is what a seed has drawn.
type plan struct {
	state    state
	mode     env.Mode
	outbox   outbox
	snapshot string // slot.snapshot
	onLost   string // slot.on_lost
	largeGap bool   // so many rows wait that a recovery outlasts the duplicate window
	roles    []role // in the order in which they start

	held    int // the index of the actor that is held
	at      request
	nth     int
	applied bool // the request is delivered, and its answer is held
	frozen  bool // the whole process stands still, not only one connection
	killed  bool // in the end, instead of going on
	endless bool // the request stays held until the history is over
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// draw returns the plan of a seed. What is listed twice is twice as likely.
func draw(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{mode: pick(r, env.Slot, env.Slot, env.Slot, env.Slot, env.Slot, env.Slot, env.Mark, env.Mark, env.Delete)}
	if p.mode.Polls() {
		p.state, p.outbox = pick(r, firstStart, purgedStream, purgedStream), kept
	} else {
		p.state = pick(r, firstStart, firstStart, lostSlot, lostSlot, lostSlot, droppedSlot, droppedSlot, purgedStream)
		p.outbox = pick(r, kept, marked, cleaned, cleaned, deleting)
		p.snapshot, p.onLost = pick(r, "publish", "publish", "skip"), pick(r, "stop", "replay", "replay")
	}
	if p.outbox == deleting { // it has nothing to replay from
		p.onLost = "stop"
	}

	p.drawRoles(r)
	p.at = pick(r, p.requests()...)
	p.nth = 1 + r.IntN(p.at.most)
	p.applied, p.frozen, p.killed, p.largeGap = r.IntN(3) == 0, r.IntN(2) == 0, r.IntN(5) == 0, r.IntN(8) == 0 || p.roles[0] == repairer
	return p
}

// drawEndless returns the plan of a seed in which one request is never answered, while the process lives and its other connections work.
// A healthy replica comes second.
func drawEndless(seed uint64) plan {
	p, r := draw(seed), rand.New(rand.NewPCG(seed, 1))
	p.endless, p.frozen, p.killed, p.largeGap = true, false, false, false
	if r.IntN(3) == 0 {
		p.state = restart
	}

	workers := slices.DeleteFunc([]role{replica, recoverer}, func(a role) bool { return !p.works(a) })
	if p.works(replayer) && p.keepsRows() {
		workers = append(workers, replayer)
	}
	p.roles, p.held = []role{pick(r, workers...), replica}, 0
	p.at = pick(r, allSQL, allSQL, allSQL, allNATS, pick(r, p.requests()...), pick(r, p.requests()...))
	p.nth = 1 + r.IntN(p.at.most)
	return p
}

// hasIncident reports whether the source needs a recovery or a replay.
func (p plan) hasIncident() bool { return p.state != firstStart && p.state != restart }

// drawRoles prefers actors that compete for the same work. One that runs before the held one is mostly a first try that fails.
func (p *plan) drawRoles(r *rand.Rand) {
	all := []role{replica, replica, recoverer, accepter, remover, maintainer}
	firstTries := []role{replica, accepter}
	if p.keepsRows() { // otherwise these refuse at once
		all, firstTries = append(all, replayer, repairer), []role{repairer}
	}
	workers := slices.DeleteFunc(slices.Clone(all), func(a role) bool { return !p.works(a) })
	one := func(of ...[]role) role { return pick(r, pick(r, of...)...) }

	p.roles = []role{one(workers, workers, workers, all), one(workers, []role{replica}, all, all)}
	switch r.IntN(4) {
	case 0:
		p.roles = append(p.roles, one(all))
	case 1:
		p.roles, p.held = slices.Insert(p.roles, 0, one(firstTries, firstTries, all)), 1
	}
}

// works reports whether a role is the one to start or recover the source.
func (p plan) works(r role) bool {
	if !p.hasIncident() {
		return r == replica
	}
	return r == recoverer || r == replayer && p.lacksSlot() || r == replica && p.replacesSlot()
}

// requests returns the kinds of request that the held actor is likely to send.
func (p plan) requests() []request {
	held := p.roles[p.held]
	switch {
	case held == remover && !p.mode.Polls() && (p.state == lostSlot || p.state == purgedStream):
		return []request{earlySQL, earlyNATS, dropSlot}
	case held == accepter && p.state == purgedStream:
		return []request{earlySQL, earlyNATS, firstKey}
	case !p.works(held):
		return []request{earlySQL, earlyNATS}
	}
	kinds := []request{anySQL, anySQL, anyNATS, firstKey, anyKey}
	if p.keepsRows() || p.state == firstStart {
		kinds = append(kinds, publishRow)
	}
	if p.keepsRows() && p.hasIncident() {
		kinds = append(kinds, snapshot)
	}
	if p.state == lostSlot {
		kinds = append(kinds, dropSlot)
	}
	if p.state == restart && !p.mode.Polls() {
		return append(kinds, takeSlot)
	}
	if !p.mode.Polls() && p.state != purgedStream {
		kinds = append(kinds, createSlot, newSlotSQL, newSlotSQL, takeSlot, takeSlot, takeSlot, takeSlot)
	}
	return kinds
}

// chooser returns a function that accepts the drawn request, and the later ones of its kind.
func (p plan) chooser() func([]byte) bool {
	pattern, after := regexp.MustCompile(p.at.pattern), regexp.MustCompile(p.at.after)
	counts, seen := false, 0
	return func(data []byte) bool {
		if counts = counts || after.Match(data); !counts || !pattern.Match(data) {
			return false
		}
		seen++
		return seen >= p.nth
	}
}

func (p plan) has(r role) bool { return slices.Contains(p.roles, r) }

// replacesSlot reports whether a replica recovers from the state by itself.
func (p plan) replacesSlot() bool { return p.state == lostSlot && p.onLost == "replay" }

func (p plan) lacksSlot() bool { return p.state == lostSlot || p.state == droppedSlot }

// keepsRows reports whether the configuration lets a command publish a row from the table again.
func (p plan) keepsRows() bool { return p.outbox != deleting && p.mode != env.Delete }

// config returns the template of the configuration.
func (p plan) config() string {
	keys := map[outbox]string{marked: ", published: published_at", deleting: ", rows: deleted"}[p.outbox]
	text := fmt.Sprintf(`
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: %s, max_age: 1h}]
outboxes: [{table: public.outbox%s}]
retention: {keep: 25h}
`, duplicateWindow, keys)
	if !p.mode.Polls() {
		text += fmt.Sprintf("slot: {snapshot: %s, on_lost: %s}\n", p.snapshot, p.onLost)
	}
	return text
}

// args returns the command line of a role.
func (p plan) args(r role) []string {
	args := append(strings.Fields(string(r)), "--log-level=info", "--log-format=json")
	if p.largeGap && (r == recoverer || r == replayer) {
		args = append(args, "--rate=300")
	}
	if r == maintainer { // it waits for a bridge, even if none runs
		args = append(args, "--timeout=3s")
	}
	return args
}

func (p plan) String() string {
	return fmt.Sprintf("%s, %s, %s outbox, snapshot %q, on_lost %q, large gap %v; %q; actor %d is held at request %d like %s: applied %v, frozen %v, killed %v, endless %v",
		p.state, p.mode, p.outbox, p.snapshot, p.onLost, p.largeGap, p.roles, p.held+1, p.nth, p.at, p.applied, p.frozen, p.killed, p.endless)
}
