package deploy_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/monitor"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// mayFollowBy is how much later than Prometheus the monitor may alert.
const mayFollowBy = 5 * time.Minute

// exception is a case in which the monitor does not do what Prometheus does.
type exception struct {
	// says replaces incident.says. It is empty if the monitor posts nothing critical.
	says string
	why  string
}

const (
	oldRow   = "The oldest unpublished row"
	rowsWait = "No bridge answers, and rows wait"

	onlyBridgeKnows = "only the active bridge knows the cause, so the monitor names the symptom"
	slotLooksWell   = "the slot looks healthy, and only the active bridge knows better"
)

// exceptions are by kind/incident/view. There is none if the monitor reaches the active bridge.
var exceptions = map[string]exception{
	"wal/nats-down/none":        {oldRow, onlyBridgeKnows},
	"wal/stream-full/none":      {oldRow, onlyBridgeKnows},
	"wal/stream-full/standby":   {oldRow, onlyBridgeKnows},
	"wal/grant-revoked/none":    {"No bridge is running", onlyBridgeKnows},
	"poll/nats-down/none":       {rowsWait, onlyBridgeKnows},
	"poll/stream-full/none":     {rowsWait, onlyBridgeKnows},
	"poll/row-locked/none":      {rowsWait, onlyBridgeKnows},
	"poll/all-rows-parked/none": {rowsWait, onlyBridgeKnows},

	"wal/all-rows-parked/none":    {"", slotLooksWell},
	"wal/all-rows-parked/standby": {"", slotLooksWell},
	"wal/restart-loop/none":       {"", slotLooksWell},
	"poll/restart-loop/none":      {"", "PostgreSQL shows nothing of a poller while no row waits"},

	"poll/row-parked/none":            {rowsWait, "in the table, a parked row looks like one that no bridge reads"},
	"poll/row-locked/standby":         {"No bridge answers", "that bridge does not run in this recording"},
	"poll/second-bridge-dead/standby": {"No bridge answers", "no slot shows that another bridge runs"},
}

func TestMonitorAlertsIfPrometheusPages(t *testing.T) {
	t.Parallel()
	checkMonitor(t, storedRecordings(t), storedChecks(t))
}

func checkMonitor(t *testing.T, all recordings, checks recordedChecks) {
	t.Helper()
	for _, kind := range sourceKinds {
		possible := ofKind(kind, append([]incident{walNearLimit, backdated}, incidents...)...)
		var input []object
		for _, in := range possible {
			input = append(input, all.scene(kind, in).input(incidentMinutes, 1)...)
		}

		pages := firstPages(t, input, time.Minute)
		for _, in := range possible {
			compare(t, in, pages[all.scene(kind, in).name], checks.replay(kind, in))
		}
	}
}

// firstPages returns the time of the first page of each job that has one.
func firstPages(t *testing.T, input []object, inputEvery time.Duration) map[string]time.Duration {
	t.Helper()
	run := ruleRun{rules: shippedRules(t), input: input, inputEvery: inputEvery, evaluateEvery: time.Minute, length: incidentMinutes * time.Minute}
	const pages = `group by (job) (ALERTS{alertstate="firing", severity="critical"})`

	first := map[string]time.Duration{}
	for _, page := range run.ask(t, fmt.Sprintf("min_over_time((%s * time())[%s:1m])", pages, seconds(run.length))) {
		first[page.labels["job"]] = time.Duration(page.value) * time.Second
	}
	return first
}

// compare checks a replay with each view. paged is the time of the first page, or 0.
func compare(t *testing.T, in incident, paged time.Duration, r replay) {
	t.Helper()
	if (paged > 0) != (in.says != "") {
		t.Errorf("%s/%s: Prometheus pages at %v, and the table expects the monitor to say %q", r.kind, in.name, paged, in.says)
	}

	for _, v := range views {
		name := fmt.Sprint(r.kind, "/", in.name, "/", v)
		h := r.run(t, v)
		post := h.firstCritical()
		t.Logf("%s: Prometheus %s, monitor %s: %s", name, intoIncident(paged), intoIncident(post.After), firstFinding(post))

		wrong := h.differsFrom(in.says, paged+mayFollowBy)
		if e, excepted := exceptions[name]; excepted {
			if wrong == "" {
				t.Errorf("%s is no exception any more: %s", name, e.why)
			}
			wrong = h.differsFrom(e.says, cmp.Or(paged, h.length)+mayFollowBy)
		}
		if wrong != "" {
			t.Errorf("%s: %s: %v", name, wrong, h.posts)
		}
	}
}

func intoIncident(at time.Duration) string {
	if at == 0 {
		return "never"
	}
	return fmt.Sprint("after ", at-incidentBegins)
}

// firstCritical returns the zero Post if there is none.
func (h heard) firstCritical() chat.Post {
	for _, post := range h.posts {
		if strings.HasPrefix(post.Text, "CRITICAL") {
			return post
		}
	}
	return chat.Post{}
}

func firstFinding(post chat.Post) string {
	_, findings, _ := strings.Cut(post.Text, "\n- ")
	first, _, _ := strings.Cut(findings, "\n")
	return first
}

// differsFrom returns what is wrong, or "". An alert must begin with a cause, come in time, and last. Without a cause, none may come.
func (h heard) differsFrom(cause string, due time.Duration) string {
	switch post := h.firstCritical(); {
	case cause == "" && post.Text == "":
		return ""
	case cause == "":
		return "a false alarm"
	case !regexp.MustCompile(cause).MatchString(firstFinding(post)):
		return "no alert begins with " + cause
	case post.After < incidentBegins || post.After > due:
		return "the alert is due " + intoIncident(due)
	case slices.ContainsFunc(h.pings, func(at time.Duration) bool { return at > post.After+time.Minute }):
		return "the ping goes on"
	}
	return ""
}

// The rows of this derived incident wait, although the bridge knows of no problem.
func TestMonitorAlertsForAStandstillWithoutACause(t *testing.T) {
	t.Parallel()
	all, checks := storedRecordings(t), storedChecks(t)
	for _, kind := range sourceKinds {
		s := all.scene(kind, quiet)
		s.phases[0][bridges[0]]["outbox_oldest_unpublished_age_seconds"] = growing
		paged := firstPages(t, s.input(incidentMinutes, 1), time.Minute)[s.name]

		r := checks.replay(kind, quiet)
		r.alter = func(c *monitor.Check, passed time.Duration) {
			backlog := c.Backlog
			if kind == "wal" {
				backlog = c.Slots[0].Backlog
			}
			if passed > incidentBegins {
				backlog.Rows, backlog.Age = 1, slotmonitor.Number((passed - incidentBegins).Seconds())
			}
		}
		compare(t, incident{name: "standstill", says: oldRow + "|" + rowsWait}, paged, r)
	}
}

// The bridges of this derived incident end every 30 seconds, and are back before the next check or scrape.
func TestMonitorAlertsForAQuickRestartLoop(t *testing.T) {
	t.Parallel()
	const lives = 30 * time.Second
	all, checks := storedRecordings(t), storedChecks(t)
	for _, kind := range sourceKinds {
		h := &history{
			name: kind, kind: kind, recordings: all, random: rand.New(rand.NewPCG(1, 0)),
			processes: bridges, scrapeEvery: tick, started: map[string]time.Duration{}, stillSince: -1,
		}
		for h.now() <= incidentMinutes*time.Minute {
			if h.now() >= incidentBegins && h.now()%lives == 0 {
				clear(h.started)
			}
			h.add(moment{answers: h.recorded(quiet.name)})
		}

		r := checks.replay(kind, quiet)
		r.alter = func(c *monitor.Check, passed time.Duration) {
			if c.Answer != nil && passed >= incidentBegins {
				c.Answer.Uptime = slotmonitor.Number(1 + (passed % lives).Seconds())
			}
		}
		compare(t, incident{name: "restart-loop", says: "No bridge stays up"}, firstPages(t, h.input(), tick)[kind], r)
	}
}

func TestRoutinePostsNothingAndKeepsThePing(t *testing.T) {
	t.Parallel()
	checks := storedChecks(t)
	for _, kind := range sourceKinds {
		for _, v := range views {
			for name, r := range checks.routines(kind, v) {
				h := r.run(t, v)
				if len(h.posts) > 0 {
					t.Errorf("%s/%s/%s: %v", kind, name, v, h.posts)
				}
				if pause := h.longestPause(); pause > 2*time.Minute { // The monitor's own restart takes one.
					t.Errorf("%s/%s/%s: no ping for %v", kind, name, v, pause)
				}
			}
		}
	}
}

func (all recordedChecks) routines(kind string, v view) map[string]replay {
	calm := stretch{all.last(kind, quiet.name), lastPhaseLasts}
	beforeBridge := all[kind+"/"+firstStart.name][0]
	beforeBridge.Answers["monitor"] = beforeBridge.Answers[unaided]

	importTakes := 14 * time.Minute                       // At monitor.critical.age, its rows have waited too long.
	if kind == "wal" && (v == ofStandby || v == ofNone) { // A slot shows no progress within a transaction. Prometheus pages at this time.
		importTakes = 5 * time.Minute
	}

	routines := map[string]replay{
		"rolling-restart": all.replay(kind, incident{name: "rolling-restart"}),
		firstStart.name:   {kind: kind, stretches: []stretch{{beforeBridge, time.Minute}, {all.last(kind, firstStart.name), 14 * time.Minute}, calm}},
		bulkImport.name:   {kind: kind, stretches: []stretch{calm, {all.last(kind, bulkImport.name), importTakes}, calm}},
	}
	if v == ofActive || v == ofNone {
		routines["night"] = replay{kind: kind, stretches: []stretch{{calm.checkPhase, 8 * time.Hour}}}
	}
	if kind == backdated.only {
		routines[backdated.name] = all.replay(kind, backdated)
	}
	return routines
}

// longestPause returns the longest time without a ping.
func (h heard) longestPause() (longest time.Duration) {
	var last time.Duration
	for _, at := range slices.Concat(h.pings, []time.Duration{h.length}) {
		longest, last = max(longest, at-last), at
	}
	return longest
}
