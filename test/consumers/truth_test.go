package consumers_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// truth is what must be said of a service. It follows from the events, the history and the application's answers alone.
type truth struct {
	// Each event that was not accepted counts in one of these.
	behind, failed, lost, skipped int
	// oldest is when the first event of behind was stored.
	oldest   time.Time
	filtered bool
	// mayWarn is set during an outage of the application.
	mayWarn bool
	warning string
}

func (s *service) truth() truth {
	accepted, rejected := s.app.ledger()
	s.effects = accepted
	t := truth{filtered: s.subjects() != nil, mayWarn: s.app.down, warning: s.warning}
	for _, i := range s.missing() {
		switch e := s.events[i]; {
		case slices.Contains(rejected, e.Header.Get("Tidegate-Id")):
			t.failed++
		case i < s.gone:
			t.lost++
		case slices.Contains(s.skipped, i):
			t.skipped++
		default:
			t.behind++
			t.oldest = cmp.Or(t.oldest, e.Time)
		}
	}
	return t
}

// claim is what tidegate consumers says of a service.
type claim struct {
	Name, Level, Problem, Advice string
	Behind, Failing, Waiting     int
	Lost                         bool
	Dropped                      int       `json:"dropped_at_most"`
	OldestUnread                 time.Time `json:"oldest_unread_at"`
	OldestWaiting                time.Time `json:"oldest_waiting_at"`
}

// forbids returns what is wrong with a claim that must not be made even for a moment, or "".
func (t truth) forbids(c claim) string {
	switch {
	case c.Level == "":
		return "it is not listed"
	case t.lost+t.skipped > 0 && c.Level == "ok":
		return "a loss is called OK"
	case t.failed == 0 && (c.Failing > 0 || strings.Contains(c.Problem, "failed")):
		return "healthy events are called failed"
	case t.lost == 0 && (c.Lost || c.Dropped > 0 || c.Level == "critical"):
		return "a loss is invented"
	}
	return ""
}

// disputes returns what is wrong with a claim about a service that has come to rest, or "".
func (t truth) disputes(c claim) string {
	hasAge := !c.OldestUnread.IsZero() || !c.OldestWaiting.IsZero()
	switch {
	case c.Behind != t.behind:
		return "behind is wrong"
	case c.Failing != t.failed:
		return "failing is wrong"
	case c.Dropped < t.lost, !t.filtered && (c.Dropped != t.lost || c.Lost != (t.lost > 0)):
		return "the loss is wrong"
	case hasAge != (t.behind > 0), c.OldestWaiting.IsZero() != (c.Waiting == 0):
		return "the age is wrong"
	case c.Waiting == t.behind && !c.OldestUnread.IsZero():
		return "events in the table are said to expire"
	case c.Level != t.level() && (!t.mayWarn || c.Level != "warn"):
		return "the level is wrong"
	case !strings.Contains(c.Problem, t.warning):
		return "the mistake is not named"
	}
	return ""
}

func (t truth) level() string {
	switch {
	case t.lost > 0 && !t.filtered:
		return "critical"
	case t.lost+t.skipped+t.failed > 0, t.warning != "":
		return "warn"
	}
	return "ok"
}

// report is the JSON of tidegate consumers.
type report struct {
	Level, Summary string
	Consumers      []claim
	OnlyInNATS     []claim `json:"only_in_nats"`
}

func (f *fleet) report(flags ...string) (r report) {
	code, out := f.Program.Run(f, timeout, testkit.Call{Args: append([]string{"consumers", "--json"}, flags...), Config: f.Config})
	if err := json.Unmarshal([]byte(out), &r); err != nil || (code == 3) != (r.Level == "critical") {
		f.Fatalf("exit code %d: %v\n%s", code, err, out)
	}
	if r.Level == "ok" && slices.ContainsFunc(r.Consumers, func(c claim) bool { return c.Level != "ok" }) {
		f.Fatalf("the headline hides a problem:\n%s", out)
	}
	return r
}

// claimIn returns the claim about a service, or the zero value.
func (s *service) claimIn(all []claim) claim {
	if i := slices.IndexFunc(all, func(c claim) bool { return c.Name == s.name }); i >= 0 {
		return all[i]
	}
	return claim{}
}

// sample returns the service's value of a metric, or absent.
func (s *service) sample(scrape, metric string) float64 {
	match := regexp.MustCompile(`\n` + metric + `\{.*consumer="` + s.name + `".*\} (\S+)`).FindStringSubmatch(scrape)
	if match == nil {
		return absent
	}
	return must(strconv.ParseFloat(match[1], 64))
}

const absent = -1

// settle waits until there are no objections. Positions and metrics are updated at intervals, so they may lag for a while.
func (f *fleet) settle(when string, objections func() []string) {
	f.Helper()
	var last []string
	if !testkit.Drained(timeout, func() int { last = objections(); return len(last) }) {
		f.Fatalf("%s:\n%s", when, strings.Join(last, "\n"))
	}
}

// compare compares tidegate consumers with the ledger.
func (f *fleet) compare(when string) (r report) {
	f.Helper()
	f.settle(when, func() (objections []string) {
		r = f.report("--inbox-url", f.elsewhere)
		if len(r.OnlyInNATS) > 0 {
			f.Fatalf("%s: the tables of %+v are not found", when, r.OnlyInNATS)
		}
		for _, s := range f.services {
			t, c := s.truth(), s.claimIn(r.Consumers)
			if wrong := t.forbids(c); wrong != "" {
				f.Fatalf("%s: %s: %s: got %+v, and the ledger has %+v", when, s.name, wrong, c, t)
			}
			if wrong := t.disputes(c); wrong != "" {
				objections = append(objections, fmt.Sprintf("%s: got %+v, and the ledger has %+v", wrong, c, t))
			}
		}
		return objections
	})
	return r
}

// compareWithMetrics also compares the metrics of the instances and of the bridge.
func (f *fleet) compareWithMetrics(when string) {
	f.Helper()
	f.settle(when, func() (objections []string) {
		r := f.compare(when)
		_, bridge := f.bridge.Get(f, "/metrics")
		for _, s := range f.services {
			objections = append(objections, s.disputeMetrics(bridge, s.claimIn(r.Consumers))...)
		}
		return objections
	})
}

func (s *service) disputeMetrics(bridge string, c claim) (objections []string) {
	within := func(scrape, metric string, least, most int) {
		if got := int(s.sample(scrape, metric)); got < least || got > most {
			objections = append(objections, fmt.Sprintf("%s: %s is %d, want %d to %d", s.name, metric, got, least, most))
		}
	}
	t, own := s.truth(), s.scrape()
	earliest, latest := absent, absent
	if c.Waiting > 0 {
		earliest, latest = int(t.oldest.Unix()), int(c.OldestWaiting.Unix())
	}

	within(own, "tidegate_inbox_behind_events", t.behind, t.behind)
	within(own, "tidegate_inbox_parked_events", t.failed, t.failed)
	within(own, "tidegate_inbox_oldest_waiting_timestamp_seconds", earliest, latest)
	if s.isElsewhere() {
		return objections
	}

	// The bridge compares no ids, so it has only an upper bound while events are unread.
	most := t.behind
	if c.Waiting < t.behind {
		most = len(s.events) + c.Waiting
	}
	within(bridge, "tidegate_consumer_behind_events", t.behind, most)
	within(bridge, "tidegate_consumer_failing_events", t.failed, t.failed)
	within(bridge, "tidegate_consumer_oldest_waiting_timestamp_seconds", earliest, latest)
	return objections
}

// compareWithoutURL checks that the services with another database are named, although their tables are not found.
func (f *fleet) compareWithoutURL() {
	f.Helper()
	f.settle("without --inbox-url", func() (objections []string) {
		r := f.report()
		for _, s := range f.services {
			c := s.claimIn(r.OnlyInNATS)
			isNamed := c.Level == "unknown" && strings.Contains(r.Summary, s.name)
			if s.warning != "" {
				isNamed = c.Level == "warn" && strings.Contains(c.Problem, s.warning)
			}
			if isNamed != s.isElsewhere() {
				objections = append(objections, fmt.Sprintf("%s: got %+v under the headline %q", s.name, c, r.Summary))
			}
		}
		return objections
	})
}

// comparePages checks that the shipped rules page for each certain loss that the bridge can see, and for nothing else.
func (f *fleet) comparePages(when string) {
	f.Helper()
	f.awaitLook() // This one may have begun before the last change.
	f.awaitLook()
	alerts := f.alerts()
	for _, s := range f.services {
		t, fired := s.truth(), alerts[s.name]
		deserved := t.level() == "critical" && !s.isElsewhere()
		if deserved && fired["lasting page"] == nil || !deserved && fired["pages"] != nil {
			f.Errorf("%s: %s has the alerts %v, and the ledger has %+v", when, s.name, fired, t)
		}
	}
}

// wantNoAlarm checks that no instance has logged an error, or counted a failure or a loss.
func (f *fleet) wantNoAlarm() {
	f.Helper()
	for _, s := range f.services {
		if log := s.log(); strings.Contains(log, `"level":"ERROR"`) {
			f.Errorf("%s has logged an error:\n%s", s.name, log)
		}
		for _, metric := range []string{"tidegate_inbox_failures_total", "tidegate_inbox_missed_total", "tidegate_inbox_contested_total"} {
			if got := s.sample(s.scrape(), metric); got != 0 {
				f.Errorf("%s: %s is %v", s.name, metric, got)
			}
		}
	}
}
