package deploy_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var historySeed = flag.Uint64("seed", 1, "the first seed of the random histories of incidents")

const (
	// tick is the resolution of a history. Each scrape interval is a multiple of it.
	tick          = 15 * time.Second
	historyLength = 70 * time.Minute
	// pagedAfter is the time after which events that stand still must have a page at every evaluation.
	pagedAfter = 20 * time.Minute
	// walPagedAfter is the same for WAL that endangers the slot or the disk.
	walPagedAfter = 8 * time.Minute
	walPages      = "Tidegate(WAL.*|SlotAtRisk|SlotFillsDisk)"
)

// Each seed is one Prometheus with several sources. Every other seed lacks one alert.
func TestRandomHistoriesPageUntilEventsFlow(t *testing.T) {
	t.Parallel()
	all := storedRecordings(t)
	for i := range testkit.Repeats(2, 12) {
		seed := *historySeed + uint64(i)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			run := ruleRun{rules: shippedRules(t), inputEvery: tick, length: historyLength}
			run.evaluateEvery = pick(random, 30*time.Second, time.Minute)
			if seed%2 == 0 {
				removed := pick(random, "TidegateBridgeDown", "TidegateNATSDown", "TidegatePostgresDown", "TidegateLoginRefused", "TidegateProblem")
				run.rules = withoutAlert(t, run.rules, removed)
				t.Log("without", removed)
			}

			stories := map[string][]string{}
			for i := range 16 {
				h := newHistory(all, random, fmt.Sprint("source-", i))
				if i%4 == 0 {
					h.drawRoutine()
				} else {
					h.drawIncidents()
				}
				run.input = append(run.input, h.input()...)
				stories[h.name] = h.story
			}

			for _, wrong := range run.ask(t, firstWrongEvaluations(run)) {
				at := time.Duration(wrong.value) * time.Second
				story := strings.Join(stories[wrong.labels["job"]], "\n")
				t.Errorf("at %v: %s%s\n%s", at, wrong.labels["wrong"], wrong.labels["alertname"], story)
			}
		})
	}
}

// firstWrongEvaluations returns a query for the first time at which a source's alerts contradict its series "expected".
func firstWrongEvaluations(run ruleRun) string {
	const pages = `ALERTS{alertstate="firing", severity="critical", alertname%s"` + walPages + `"}`
	wrong := map[string]string{
		"events stand still without a page": `expected{what="page"} == 1 unless on (job) ` + fmt.Sprintf(pages, "!~"),
		"the WAL has no page":               `expected{what="wal"} == 1 unless on (job) ` + fmt.Sprintf(pages, "=~"),
		"false alarm ":                      `ALERTS{alertstate="firing"} and on (job) expected{what="nothing"} == 1`,
	}
	var queries []string
	for what, query := range wrong {
		first := fmt.Sprintf("min_over_time(((%s) * time())[%s:%s])", query, seconds(run.length), seconds(run.evaluateEvery))
		queries = append(queries, fmt.Sprintf(`label_replace(%s, "wrong", %q, "", "")`, first, what))
	}
	return strings.Join(queries, " or ")
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// history is the life of one source, put together from the recordings.
type history struct {
	name, kind string
	recordings recordings
	random     *rand.Rand
	story      []string

	processes   []string
	scrapeEvery time.Duration
	// missed is the share of scrapes that fail although the process runs.
	missed float64
	// released means that the processes export what 0.7.0 does.
	released bool
	// wal replaces the values of these metrics.
	wal          map[string]string
	walEndangers bool

	moments []moment
	// started holds the start of each process that has run at the last moment.
	started map[string]time.Duration
	// stillSince is when the events stopped, or -1.
	stillSince time.Duration
	stored     int
}

// moment is what the processes would answer during one tick.
type moment struct {
	answers phase
	// vanished means that a process that does not answer is no target either.
	vanished bool
	// expected is page, nothing, or empty if the alerts may go either way.
	expected string
	// walPage means that the WAL must have a page.
	walPage bool
}

func newHistory(all recordings, random *rand.Rand, name string) *history {
	h := &history{name: name, recordings: all, random: random, started: map[string]time.Duration{}, stillSince: -1}
	h.kind = pick(random, "wal", "wal", "poll")
	h.scrapeEvery = pick(random, tick, 2*tick, 3*tick, 4*tick, 4*tick)
	h.missed = pick(random, 0, 0.02, 0.1)
	h.released = random.IntN(3) == 0

	h.processes = slices.Clone(bridges[:1+random.IntN(2)])
	if h.kind == "wal" && random.IntN(2) == 0 {
		h.processes = append(h.processes, "monitor")
	}
	if random.IntN(2) == 0 {
		h.wal = map[string]string{"tidegate_slot_used_ratio": "0.01", "tidegate_slot_safe_bytes": "10000000000"}
	}
	h.tell("%s with %v, scraped every %v, %v missed, as in 0.7.0: %v, WAL %v", h.kind, h.processes, h.scrapeEvery, h.missed, h.released, h.wal)
	return h
}

func (h *history) now() time.Duration { return time.Duration(len(h.moments)) * tick }

func (h *history) tell(format string, args ...any) {
	h.story = append(h.story, fmt.Sprintf("  %v: ", h.now())+fmt.Sprintf(format, args...))
}

// between draws a number of ticks.
func (h *history) between(least, most time.Duration) int {
	return int(least/tick) + h.random.IntN(int((most-least)/tick)+1)
}

// recorded returns a copy of the last phase of an incident.
func (h *history) recorded(name string) phase {
	phases := h.recordings[h.kind+"/"+name]
	return maps.Clone(phases[len(phases)-1])
}

// drawRoutine draws what must raise no alert: a first start, rolling restarts, and times with and without events.
func (h *history) drawRoutine() {
	if h.kind == "wal" && h.random.IntN(2) == 0 {
		h.tell("there is no slot yet, and no bridge")
		for range h.between(0, time.Minute) {
			h.add(moment{answers: h.recorded("slot-dropped"), vanished: true, expected: "nothing"})
		}
	}

	for h.now() <= historyLength {
		h.flow(h.between(10*time.Minute, 40*time.Minute), "nothing")

		h.tell("a rolling restart")
		for _, process := range h.processes {
			answers := h.recorded(quiet.name)
			if process == bridges[0] {
				answers[bridges[1]] = answers[process] // The standby takes over.
			}
			answers[process] = nil
			for range h.between(tick, 30*time.Second) {
				h.add(moment{answers: answers, expected: "nothing"})
			}
			h.add(moment{answers: h.recorded(quiet.name), expected: "nothing"})
		}
	}
}

// drawIncidents draws incidents that stop the events. Mostly, one gives way to the next without a pause.
func (h *history) drawIncidents() {
	if h.kind == "wal" && h.random.IntN(3) == 0 {
		h.walEndangers = true
		h.wal = pick(h.random,
			map[string]string{"tidegate_slot_used_ratio": "0.9", "tidegate_slot_safe_bytes": "1000000"},
			map[string]string{"tidegate_slot_retained_bytes": strconv.Itoa(200 << 30)},
		)
		h.tell("WAL %v", h.wal)
	}
	h.flow(h.between(5*time.Minute, 8*time.Minute), "")

	stopping := slices.DeleteFunc(ofKind(h.kind, incidents...), func(in incident) bool { return !in.pages || in.creeps })
	for h.now() <= historyLength {
		if h.random.IntN(12) == 0 {
			h.flow(h.between(tick, 6*time.Minute), "")
		}
		in := pick(h.random, stopping...)
		if strings.HasPrefix(in.name, "slot-") {
			h.walEndangers = false // The slot retains nothing any more.
		}
		h.standStill(in, h.between(time.Minute, pick(h.random, 4*time.Minute, 25*time.Minute)))
	}
}

func (h *history) flow(ticks int, expected string) {
	busy := h.random.IntN(2)
	h.tell("all is well, and %d events are stored in each tick", busy)
	h.stillSince = -1
	for range ticks {
		h.stored += busy
		h.add(moment{answers: h.recorded(quiet.name), expected: expected})
	}
}

// standStill lets an incident last. Its bridges may be in a restart loop.
func (h *history) standStill(in incident, ticks int) {
	if h.stillSince < 0 {
		h.stillSince = h.now()
	}
	lasting := h.recorded(in.name)
	running, stopped := maps.Clone(lasting), maps.Clone(lasting)
	lives, waits := h.between(tick, 6*time.Minute), h.between(0, pick(h.random, tick, 5*time.Minute))

	if lasting[bridges[0]] == nil { // The incident ends each bridge.
		lives = h.between(tick, time.Minute)
		doomed := h.doomed()
		running[bridges[0]], running[bridges[1]] = doomed, doomed
		if in.name == "password-refused" && h.random.IntN(2) == 0 {
			running = h.recordings[h.kind+"/"+in.name][0]
		}
	}
	stopped[bridges[0]], stopped[bridges[1]] = nil, nil

	loops, vanished := h.random.IntN(2) == 0, h.random.IntN(4) == 0
	h.tell("%s; in a loop: %v, of %d ticks up and %d down; targets vanish: %v", in.name, loops, lives, waits, vanished)
	for i := range ticks {
		m := moment{answers: lasting, vanished: vanished}
		if h.now()-h.stillSince >= pagedAfter {
			m.expected = "page"
		}
		if loops {
			m.answers = stopped
			if i%(lives+waits) < lives {
				m.answers = running
			}
			if i%(lives+waits) == 0 {
				delete(h.started, bridges[0])
				delete(h.started, bridges[1])
			}
		}
		h.add(m)
	}
}

// doomed returns the series of a bridge that is about to end. It has not read the server yet, and knows of no problem.
func (h *history) doomed() map[string]string {
	series := maps.Clone(h.recorded(quiet.name)[bridges[0]])
	maps.DeleteFunc(series, func(name, _ string) bool { return strings.HasPrefix(name, "tidegate_slot_") })
	series["outbox_unpublished_rows"] = "NaN"
	series["outbox_oldest_unpublished_age_seconds"] = "NaN"
	series["tidegate_active"] = pick(h.random, "0", "1")
	return series
}

// add appends a moment, and gives a value to each series that depends on the time or on the history.
func (h *history) add(m moment) {
	recorded := m.answers
	m.answers = phase{}
	for _, process := range h.processes {
		if recorded[process] == nil {
			delete(h.started, process)
			continue
		}
		if _, runs := h.started[process]; !runs {
			h.started[process] = h.now()
		}
		m.answers[process] = h.export(process, recorded[process])
	}

	m.walPage = h.walEndangers && h.now() >= walPagedAfter
	h.moments = append(h.moments, m)
}

func (h *history) export(process string, recorded map[string]string) map[string]string {
	number := func(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) }
	since := h.stillSince
	if since < 0 {
		since = h.now()
	}
	byCourse := map[string]string{advancing: number(h.now()), standing: number(since), growing: number(h.now() - since)}

	series := map[string]string{}
	for name, value := range recorded {
		series[name] = cmp.Or(byCourse[value], value)
	}
	series["process_start_time_seconds"] = number(h.started[process])
	maps.DeleteFunc(series, func(name, _ string) bool { return strings.HasPrefix(name, "outbox_rows_relayed_total") })
	if process == bridges[0] {
		series["outbox_rows_relayed_total"] = strconv.Itoa(h.stored)
	}

	const slot = `{slot="tidegate"}`
	if series["tidegate_slot_retained_bytes"+slot] != "" {
		for metric, value := range h.wal {
			series[metric+slot] = value
		}
	}

	if h.released {
		maps.DeleteFunc(series, func(name, _ string) bool {
			return strings.HasPrefix(name, "tidegate_slot_server") || strings.HasPrefix(name, "tidegate_problem_cause")
		})
		if process != "monitor" {
			series["tidegate_parked_rows"] = cmp.Or(series["tidegate_parked_rows"], "NaN")
			series["tidegate_checkpoint_age_seconds"] = cmp.Or(series["tidegate_checkpoint_age_seconds"], "NaN")
		}
	}
	return series
}

// input returns what Prometheus scrapes, and the series "expected".
func (h *history) input() (all []object) {
	for _, process := range h.processes {
		for name, values := range h.scrape(process) {
			metric, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
			series := fmt.Sprintf("%s{job=%q,instance=%q,%s}", metric, h.name, process, labels)
			all = append(all, object{"series": series, "values": strings.Join(values, " ")})
		}
	}

	for _, what := range []string{"page", "nothing", "wal"} {
		values := slices.Repeat([]string{"0"}, len(h.moments))
		for i, m := range h.moments {
			if m.expected == what || what == "wal" && m.walPage {
				values[i] = "1"
			}
		}
		all = append(all, object{"series": fmt.Sprintf("expected{job=%q,what=%q}", h.name, what), "values": strings.Join(values, " ")})
	}
	return all
}

// scrape returns a value of each series for each tick. As in Prometheus, a series that a scrape lacks becomes stale.
func (h *history) scrape(process string) map[string][]string {
	all := map[string][]string{}
	every := int(h.scrapeEvery / tick)
	var before map[string]string
	sinceMiss := 0
	for i := h.random.IntN(every); i < len(h.moments); i += every {
		m := h.moments[i]
		// Where nothing may fire, only single scrapes are missed. Several in a row look like a bridge that is down.
		mayMiss := m.expected != "nothing" || sinceMiss >= 5
		sinceMiss++

		got := map[string]string{"up": "0"}
		switch {
		case m.answers[process] == nil && m.vanished:
			got = nil
		case m.answers[process] == nil:
		case mayMiss && h.random.Float64() < h.missed:
			sinceMiss = 0
		default:
			got = maps.Clone(m.answers[process])
			got["up"] = "1"
		}

		for name := range before {
			all[name][i] = "stale"
		}
		for name, value := range got {
			if all[name] == nil {
				all[name] = slices.Repeat([]string{"_"}, len(h.moments))
			}
			all[name][i] = value
		}
		before = got
	}
	return all
}
