package consumers_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// Consumers join, fail and recover at random, and then all events expire. Only the ledger says who has lost one.
// SEED is the first seed, and PROGRAM another program to test.
func TestALossStaysRedAndItsAdviceHarmsNoOne(t *testing.T) {
	t.Parallel()
	first := firstSeed()
	seeds := uint64(8)
	if !testkit.IsLong() {
		seeds = 1
	}
	for seed := first; seed < first+seeds; seed++ {
		mode := []env.Mode{env.Mark, env.Slot}[seed%2]
		t.Run(fmt.Sprintf("%s-%d", mode, seed), func(t *testing.T) {
			h := newHistory(t, mode, seed)
			h.fallBehind()
			h.judge("before the expiry")
			h.recoverSome()
			h.expire()
			h.judge("after the expiry")
			printed := h.run(3, "consumers")
			h.carryOn()
			h.judge("after all have read on, and the bridge has restarted")
			h.followAdvice(printed)
		})
	}
}

func firstSeed() uint64 { return must(strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)) }

// aggregateTypes are those of all events. A consumer of all of them has no filter.
var aggregateTypes = []string{"a", "b", "c"}

// history is one run.
type history struct {
	*system
	random *rand.Rand
	stream jetstream.Stream
	actors []*actor
	events []*jetstream.RawStreamMsg
	// gone is how many of the events have expired.
	gone  int
	looks int
}

// pacedConfig has a second stream, which stays empty. Its short max_age makes the bridge look often, while no event expires unasked.
const pacedConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 1s}, {name: PACE, subjects: [pace.>], max_age: 10s, duplicate_window: 1s}]
outboxes:
  - {table: public.outbox, kind: event, stream: OUTBOX}
  - {table: public.pace, kind: event, stream: PACE, subject: "pace.{aggregate_type}.{aggregate_id}"}
nats: {url: "{{.NATS}}"}
`

func newHistory(t *testing.T, mode env.Mode, seed uint64, nats ...testkit.NATSOption) *history {
	o := env.Options{Mode: mode, NATS: nats, Config: pacedConfig, Setup: "CREATE TABLE pace (LIKE outbox INCLUDING ALL);"}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h := &history{system: start(t, o), random: rand.New(rand.NewPCG(seed, 0))}
	h.grant(h.run(5, "consumers"))
	h.stream = must(h.JS.Stream(t.Context(), env.Stream))
	return h
}

func (h *history) join(isInbox bool, f fault, types []string) *actor {
	kind := "durable"
	if isInbox {
		kind = "inbox"
	}
	a := &actor{history: h, isInbox: isInbox, fault: f, ledger: ledger{types: types, from: h.gone}}
	a.name = fmt.Sprintf("%s-%s-%s-%d", kind, f, strings.Join(types, ""), len(h.actors))
	a.begin()
	h.actors = append(h.actors, a)
	return a
}

// filter returns one or two of the aggregate types.
func (h *history) filter() []string {
	return aggregateTypes[h.random.IntN(2):][:1+h.random.IntN(2)]
}

// round publishes an event of each type, and lets all consumers work.
func (h *history) round() {
	for _, i := range h.random.Perm(len(aggregateTypes)) {
		h.write(aggregateTypes[i], h.random.IntN(3), "e")
		h.events = append(h.events, must(h.stream.GetMsg(h.Context(), uint64(len(h.events)+1))))
	}
	h.workAll()
}

func (h *history) workAll() {
	for _, a := range h.actors {
		a.work()
	}
}

// fallBehind has each fault happen to consumers without a filter, with one, and with one that no event matches.
func (h *history) fallBehind() {
	for _, f := range []fault{steady, down, paused, stuck, givesUp} {
		for _, types := range [][]string{aggregateTypes, h.filter(), {"none"}} {
			h.join(false, f, types)
			if f == steady || f == down {
				h.join(true, f, types)
			}
		}
	}
	for left := 3; left > 0; left-- {
		h.join(false, []fault{down, paused, stuck}[left-1], h.filter()).recovers = true
		for _, a := range h.actors {
			if h.random.IntN(left) == 0 {
				a.breakDown()
			}
		}
		h.round()
	}
	h.join(false, steady, h.filter()) // It has yet to catch up.
	if h.random.IntN(2) == 0 {
		h.restart()
	}
}

// recoverSome lets consumers catch up in time, which the bridge has seen standing still.
func (h *history) recoverSome() {
	for _, a := range h.actors {
		if a.recovers {
			a.repair()
		}
	}
	h.workAll()
	h.awaitLook()
}

func (h *history) expire() {
	h.setMaxAge(time.Second)
	testkit.Eventually(h, timeout, func() bool { return must(h.stream.Info(h.Context())).State.Msgs == 0 }, "all events expire")
	h.gone = len(h.events)
	for _, a := range h.actors {
		a.expired = len(a.missing()) > 0
	}
}

// carryOn removes the traces of the losses from NATS, from the inboxes and from the bridge's memory.
func (h *history) carryOn() {
	h.setMaxAge(7 * 24 * time.Hour)
	for _, a := range h.actors {
		a.repair()
	}
	h.join(true, steady, aggregateTypes)
	h.round()
	h.join(false, steady, aggregateTypes)
	h.join(false, steady, h.filter())
	h.restart()
}

func (h *history) setMaxAge(age time.Duration) {
	settings := h.stream.CachedInfo().Config
	settings.MaxAge = age
	must(h.JS.UpdateStream(h.Context(), settings))
}

func (h *history) restart() {
	env.Stop(h, h.bridge)
	h.bridge = h.Start(h)
}

// awaitLook waits until the bridge has listed the consumers again, which shows in the series of a new one.
func (h *history) awaitLook() {
	h.looks++
	name := fmt.Sprint("look-", h.looks)
	h.durable(jetstream.ConsumerConfig{Durable: name, FilterSubject: "outbox.none.*"})
	testkit.Eventually(h, timeout, func() bool {
		_, scrape := h.bridge.Get(h, "/metrics")
		return strings.Contains(scrape, `consumer="`+name+`"`)
	}, "the bridge exports %s", name)
}

// verdict is what tidegate consumers says of a consumer.
type verdict struct{ Name, Level, Problem, Next string }

func (h *history) verdicts() map[string]verdict {
	code, out := h.Program.Run(h, timeout, testkit.Call{Args: []string{"consumers", "--json"}, Config: h.Config})
	var report struct{ Consumers []verdict }
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		h.Fatalf("exit code %d: %v\n%s", code, err, out)
	}
	all := map[string]verdict{}
	for _, v := range report.Consumers {
		all[v.Name] = v
	}
	return all
}

// judge compares the alerts and the command's levels with the ledger.
func (h *history) judge(when string) {
	h.awaitLook() // This one may have begun before the last change.
	h.awaitLook()
	alerts := h.alerts()
	verdicts := h.verdicts()
	for _, a := range h.actors {
		v := verdicts[a.name]
		if want, met := a.deserves(v.Level, alerts[a.name]); !met {
			h.Errorf("%s: %s lacks the events %v. Want %s; got level %q (%s) and %v", when, a.name, a.missing(), want, v.Level, v.Problem, alerts[a.name])
		}
	}
}

// deserves is the oracle. It returns what must be said of the consumer, and whether that was said.
func (a *actor) deserves(level string, fired answers) (want string, met bool) {
	switch {
	case level == "":
		return "it listed", false
	case a.refused != "": // Its owner has chosen max_deliver, so a warning is enough.
		return "warn or critical, and a lasting alert", (level == "warn" || level == "critical") && fired["lasting alert"] != nil
	case a.expired:
		return "critical, and a lasting page", level == "critical" && fired["lasting page"] != nil
	case a.fault == paused, !a.broken && len(a.missing()) == 0:
		return "not critical, and no alert", level != "critical" && fired["alerts"] == nil
	}
	return "not critical, and no page", level != "critical" && fired["pages"] == nil
}

var replayCommand = regexp.MustCompile(`tidegate (replay(?: --[a-z-]+| \d[\w:.+-]*\w)*)`)

// followAdvice runs the command that is advised for each late consumer. The most recent loss comes first, because the replay for an
// older one would hide a command that selects too little. The printed list is from the time of the loss.
func (h *history) followAdvice(printed string) {
	h.workAll()
	verdicts := h.verdicts()
	late := slices.DeleteFunc(slices.Clone(h.actors), func(a *actor) bool { return !a.expired })
	slices.SortStableFunc(late, func(a, b *actor) int { return b.missing()[0] - a.missing()[0] })
	done := map[string]bool{}
	follow := func(advice string) {
		match := replayCommand.FindStringSubmatch(advice)
		if match == nil {
			h.Fatalf("no replay is advised in %q:\n%s", advice, printed)
		}
		if command := match[1]; !done[command] {
			done[command] = true
			h.Logf("%s:\n%s", command, h.run(0, strings.Fields(command)...))
			h.workAll()
		}
	}
	for _, a := range late {
		advice := cmp.Or(verdicts[a.name].Next, printed)
		follow(advice)
		if missing := a.missing(); len(missing) > 0 {
			h.Errorf("after %s, %s lacks the events %v", advice, a.name, missing)
		}
	}
	follow(printed)
	for _, a := range h.actors {
		if missing := a.missing(); len(missing) > 0 {
			h.Errorf("in the end, %s lacks the events %v", a.name, missing)
		}
	}
}
