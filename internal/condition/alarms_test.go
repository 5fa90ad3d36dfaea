package condition

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// healthyAt returns the facts of a ready bridge at a minute of a watch.
func healthyAt(minute int) Facts {
	f := Facts{Config: &config.Config{}, Now: time.Unix(int64(3600+60*minute), 0), Bridge: &slotmonitor.Bridge{Ready: true}}
	f.Limits.Warn = slotmonitor.Bound{Used: 0.5, ETA: 24 * time.Hour, Age: time.Minute}
	f.Limits.Critical = slotmonitor.Bound{Used: 0.8, ETA: 4 * time.Hour, Age: 15 * time.Minute, Inactive: 5 * time.Minute}
	f.Config.Monitor.Warn.Age = f.Limits.Warn.Age
	f.Config.Monitor.Critical.Age = f.Limits.Critical.Age
	f.Config.Park.MaxRows = 100
	return f
}

// course watches a trouble for twenty minutes, and returns each change of the worst level with its minute, such as "warn@0 critical@3".
// An exclamation mark means that the alert does not wait.
func course(trouble func(*Facts)) string {
	var w Watch
	var steps []string
	last := ""
	for minute := range 20 {
		f := healthyAt(minute)
		trouble(&f)
		all, _ := w.Check(f)

		worst := ""
		for _, found := range all {
			if worst == "" || found.Level == alert.Critical {
				worst = string(found.Level) + map[bool]string{true: "!"}[found.AtOnce]
			}
		}
		if worst != last {
			steps = append(steps, fmt.Sprint(worst, "@", minute))
		}
		last = worst
	}
	return strings.Join(steps, " ")
}

func TestWhenASlotIsCritical(t *testing.T) {
	type report = slotmonitor.Report
	withoutLimit := func(retained slotmonitor.Number) func(*report) {
		return func(r *report) {
			r.Limit, r.Used, r.Retained = slotmonitor.Unlimited(), slotmonitor.Unknown(), retained
		}
	}
	for _, c := range []struct {
		name       string
		edit       func(*report)
		own, other string
	}{
		{"far from its limit", func(*report) {}, "", ""},
		{"half used", func(r *report) { r.Used = 0.5 }, "warn@0", "warn@0"},
		{"nearly used", func(r *report) { r.Used = 0.8 }, "critical@0", "critical@0"},
		{"full in a day", func(r *report) { r.ETA = 20 * 3600 }, "warn@0", "warn@0"},
		{"full in an hour, unless it is a burst", func(r *report) { r.ETA = 3600 }, "warn@0 critical@3", "warn@0 critical@3"},
		{"unread", func(r *report) { r.Inactive = 300 }, "critical@0", ""},
		{"10 GiB without a limit", withoutLimit(10 << 30), "", ""},
		{"more without a limit", withoutLimit(10<<30 + 1), "warn@0 critical@3", "warn@0 critical@3"},
		{"more within a limit", func(r *report) { r.Retained = 11 << 30 }, "", ""},
		{"stalled", func(r *report) { r.Stalled = 1800 }, "warn@0 warn!@5", "warn@0 warn!@5"},
		{"stalled briefly", func(r *report) { r.Stalled = 1799 }, "", ""},
		{"stalled with little WAL", func(r *report) { r.Stalled, r.Retained = 1800, 128<<20 }, "", ""},
		{"lost before the watch", func(r *report) { r.WALStatus = "lost" }, "critical!@0", ""},
		{"missing", func(r *report) { r.Exists = false }, "critical@0", ""},
		{"with drift", func(r *report) { r.Causes = []slotmonitor.Cause{{Kind: slotmonitor.CauseDrift}} }, "critical@0", ""},
	} {
		r := report{Slot: "s", Exists: true, Active: true, Retained: 1 << 30, Limit: 1 << 40, Used: 0.1, Watched: 3600, ETA: slotmonitor.Unlimited()}
		c.edit(&r)
		r.Level, r.Reasons = healthyAt(0).Limits.Judge(&r, true)

		own := course(func(f *Facts) { f.Slot = &r })
		other := course(func(f *Facts) { f.Server = &slotmonitor.Server{OtherSlots: []report{r}} })
		if own != c.own || other != c.other {
			t.Errorf("%s: the source's slot gives %q, and another %q; want %q and %q", c.name, own, other, c.own, c.other)
		}
	}
}

func TestWhenATroubleIsCritical(t *testing.T) {
	failure := errors.New("it fails")
	named := func(what string) []health.Problem { return []health.Problem{{What: what}} }
	standing := func(f *Facts) {
		f.Backlog = &slotmonitor.Backlog{Rows: 1, Age: slotmonitor.Number(f.Now.Unix() - 3540)}
	}
	consumer := func(level consumers.Level) func(*Facts) {
		return func(f *Facts) { f.Consumers = &consumers.Digest{Problems: []consumers.Trouble{{Level: level}}} }
	}
	for want, troubles := range map[string]map[string]func(*Facts){
		"": {
			"none":                            func(*Facts) {},
			"a bridge that may run elsewhere": func(f *Facts) { f.Bridge = nil },
			"a bridge that only a slot shows": func(f *Facts) {
				f.Bridge, f.Slot = nil, &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.OK}
			},
			"a bridge that has stayed up":  func(f *Facts) { f.Uptime = 90 * time.Second },
			"a heartbeat in time":          func(f *Facts) { f.Bridge.Heartbeat = 60 },
			"a heartbeat behind an import": func(f *Facts) { f.Bridge.Heartbeat, f.Bridge.Rate = 61, 1 },
			"rows that a bridge counts":    func(f *Facts) { f.BacklogErr = failure },
		},
		"warn@0": {
			"a capture":                   func(f *Facts) { f.Captures = []string{"it has ended"} },
			"the archiver":                func(f *Facts) { f.Server = &slotmonitor.Server{Archiver: &slotmonitor.Archiver{}} },
			"a restriction":               func(f *Facts) { f.Bridge.Degraded = named(health.ProblemGeometry) },
			"a locked outbox with a slot": func(f *Facts) { f.Bridge.Degraded = named(health.ProblemLock) },
			"a slow active start":         func(f *Facts) { f.Bridge = &slotmonitor.Bridge{Role: string(health.RoleActive)} },
			"parked rows":                 func(f *Facts) { f.Bridge.Parked = 80 },
			"polled rows that are parked": func(f *Facts) { standing(f); f.Config.Source.Kind, f.Bridge.Parked = "poll", 1 },
			"a backlog that moves":        func(f *Facts) { f.Backlog = &slotmonitor.Backlog{Rows: 1, Age: 899} },
			"unsent rows":                 func(f *Facts) { f.Unsent = []slotmonitor.Unsent{{Reason: rowstate.Unproven}} },
			"a postponed copy":            func(f *Facts) { f.Tables = []changes.Status{{State: changes.Postponed}} },
			"a lesser consumer problem":   consumer(""),
		},
		"critical@0": {
			"NATS":                   func(f *Facts) { f.NATSErr = failure },
			"PostgreSQL":             func(f *Facts) { f.PostgresErr = failure },
			"a lock":                 func(f *Facts) { f.PostgresErr = &pgconn.PgError{Code: pgerr.LockNotAvailable} },
			"a monitor on a standby": func(f *Facts) { f.Server = &slotmonitor.Server{Standby: true} },
			"a gap":                  func(f *Facts) { f.Bridge.Degraded = named(health.ProblemGap) },
			"undecodable WAL":        func(f *Facts) { f.Undecodable = "it is damaged" },
			"an unreadable stream":   func(f *Facts) { f.StreamErrs = []error{failure} },
			"a bridge without NATS":  func(f *Facts) { f.Bridge.NATSDown = "EOF" },
			"no JetStream": func(f *Facts) {
				f.Bridge.Problems, f.JetStreamFault = named(health.ProblemPublish), natsfault.NoJetStream
			},
			"nothing is stored":        func(f *Facts) { f.Bridge.Problems = named(health.ProblemPublish) },
			"an unknown problem":       func(f *Facts) { f.Bridge.Problems = named("new") },
			"a stuck active bridge":    func(f *Facts) { f.Bridge.Degraded = named(health.ProblemActive) },
			"a locked polled outbox":   func(f *Facts) { f.Config.Source.Kind, f.Bridge.Degraded = "poll", named(health.ProblemLock) },
			"a slot without a bridge":  func(f *Facts) { f.Bridge, f.Slot = nil, &slotmonitor.Report{Exists: true, Level: slotmonitor.OK} },
			"rows that nobody counts":  func(f *Facts) { f.Bridge, f.BacklogErr = nil, failure },
			"little room to park":      func(f *Facts) { f.Bridge.Parked = 81 },
			"every row is parked":      func(f *Facts) { f.Bridge.Parked, f.Bridge.OnlyParking = 1, 120 },
			"rows were passed over":    func(f *Facts) { f.Unsent = []slotmonitor.Unsent{{Reason: rowstate.PassedOver}} },
			"a suspended table":        func(f *Facts) { f.Tables = []changes.Status{{State: changes.Suspended}} },
			"a grave consumer problem": consumer(consumers.Critical),
			"a polled outbox that has just stopped": func(f *Facts) {
				f.Config.Source.Kind = "poll"
				f.Bridge.Degraded = []health.Problem{{What: health.ProblemOutbox + " public.t", Since: f.Now}}
			},
		},
		"warn@0 critical@2": {
			"a start that does not end": func(f *Facts) { f.Bridge.Ready = false },
			"a late heartbeat":          func(f *Facts) { f.Bridge.Heartbeat = 61 },
		},
		"critical@3":         {"a restart loop": func(f *Facts) { f.Uptime = 89 * time.Second }},
		"warn@1 critical@4":  {"rows stand still without a bridge": func(f *Facts) { standing(f); f.Bridge = nil }},
		"warn@0 critical@8":  {"rows stand still": standing},
		"warn@0 critical@14": {"old rows move": func(f *Facts) { f.Backlog = &slotmonitor.Backlog{Rows: 1, Age: 900} }},
	} {
		for name, trouble := range troubles {
			if got := course(trouble); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}

// The lock hides the age of the backlog from tidegate status.
func TestALockIsCriticalOnceTheBridgeHasWaitedForTheCriticalAge(t *testing.T) {
	for waited, want := range map[time.Duration]slotmonitor.Level{14 * time.Minute: slotmonitor.Warn, 15 * time.Minute: slotmonitor.Critical} {
		f := healthyAt(0)
		f.PostgresErr = &pgconn.PgError{Code: pgerr.LockNotAvailable}
		f.Bridge.Degraded = []health.Problem{{What: health.ProblemLock, Since: f.Now.Add(-waited)}}
		if got := firstOf(Judge(&f), Locked).Level; got != want {
			t.Errorf("after %v: got %s, want %s", waited, got, want)
		}
	}
}

func TestAStoppedOutboxIsCriticalAfterTheCriticalAge(t *testing.T) {
	for _, what := range []string{"outbox public.t", "foreign table of public.t", "mark of public.t"} {
		for waited, want := range map[time.Duration]slotmonitor.Level{14 * time.Minute: slotmonitor.Warn, 15 * time.Minute: slotmonitor.Critical} {
			f := healthyAt(0)
			f.Config.Source.Kind = "poll"
			f.Bridge.Degraded = []health.Problem{{What: what, Since: f.Now.Add(-waited)}}
			if got := firstOf(Judge(&f), RowsWait).Level; got != want {
				t.Errorf("%s, after %v: got %s, want %s", what, waited, got, want)
			}
		}
	}
}

func TestAStaleRowIsCriticalEverywhereAndNamesBothCures(t *testing.T) {
	f := healthyAt(0)
	f.Bridge.Degraded = []health.Problem{{What: health.ProblemStale + " public.outbox", Why: `row "7" of public.outbox was updated`}}

	shown := Shown(&f)
	alerts, _ := new(Watch).Check(f)
	if len(shown) != 1 || len(alerts) != 1 {
		t.Fatalf("the console shows %v, and the monitor sends %v", shown, alerts)
	}
	if found := shown[0]; found.Level != slotmonitor.Critical || !found.IsGrave() || alerts[0].Level != alert.Critical || !alerts[0].AtOnce {
		t.Errorf("want %v and %v to be critical at once", found, alerts[0])
	}
	for _, text := range []string{shown[0].Why + shown[0].Next(), shown[0].Reasons[0], alerts[0].Title + alerts[0].Next} {
		for _, want := range []string{`"7" of public.outbox`, "write each row once", "polling"} {
			if !strings.Contains(strings.ToLower(text), want) {
				t.Errorf("%q lacks %q", text, want)
			}
		}
	}
}
