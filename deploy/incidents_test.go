package deploy_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// incident is a row of the table of incidents.
type incident struct {
	name string
	// alert names the cause, and is the only alert that may ever fire, except for warnings. It is empty if none may.
	alert    string
	warnings []string
	pages    bool
	// cause is the label of tidegate_problem_cause that the page shows, if the alert alone does not name the cause.
	cause string
	// says is a pattern for the cause in the first finding of the monitor's critical alert. It is empty if there may be none.
	says string
	// firstStep is in the first paragraph of the alert's runbook.
	firstStep string
	// only is the kind of source that can have the incident, if the other cannot.
	only string
	// blinds means that no process of the source can read the slots during the incident.
	blinds bool
	// creeps means that its first minutes look like health. If it follows another incident, the pages pause until it has lasted.
	creeps bool
	// unstarted means that happen starts the processes.
	unstarted bool
	// happen causes the incident, and records each of its phases.
	happen func(*source)
}

var sourceKinds = []string{"wal", "poll"}

// These are recorded like incidents, and checked in other ways.
var (
	quiet        = incident{name: "quiet", happen: (*source).record}
	walNearLimit = incident{name: "wal-near-limit", says: "of max_slot_wal_keep_size is used", only: "wal", happen: (*source).fillWAL}
	firstStart   = incident{name: "first-start", unstarted: true, happen: (*source).startOnOldRows}
	bulkImport   = incident{name: "bulk-import", happen: (*source).importRows}
	backdated    = incident{name: "rows-backdated", only: "poll", happen: (*source).backdateRows}
)

var incidents = []incident{
	{
		name: "bridges-killed", alert: "TidegateBridgeDown", pages: true,
		says: "No bridge", firstStep: "last line of the bridge's log", happen: (*source).killBridges,
	},
	{
		name: "nats-down", alert: "TidegateNATSDown", pages: true,
		says: "cannot reach NATS", firstStep: "Check that NATS is running", happen: (*source).killNATS,
	},
	{
		name: "postgres-down", alert: "TidegatePostgresDown", pages: true,
		says: "cannot reach PostgreSQL|PostgreSQL cannot be read", firstStep: "Check that PostgreSQL is running", blinds: true, happen: (*source).stopPostgres,
	},
	{
		name: "password-refused", alert: "TidegateLoginRefused", pages: true,
		says: "refuses the login", firstStep: "Renew the password", blinds: true, happen: (*source).changePassword,
	},
	{
		name: "slot-lost", alert: "TidegateSlotLost", pages: true,
		says: "slot is lost", firstStep: "tidegate recover", only: "wal", happen: (*source).loseSlot,
	},
	{
		name: "slot-dropped", alert: "TidegateSlotLost", pages: true,
		says: "slot does not exist any more", firstStep: "deletes outbox rows", only: "wal", happen: (*source).dropSlot,
	},
	{
		name: "stream-full", alert: "TidegateProblem", pages: true, cause: "stream_full",
		says: "is full", firstStep: "tidegate status", happen: (*source).fillStream,
	},
	{
		name: "grant-revoked", alert: "TidegateProblem", pages: true, cause: "postgres_permission", warnings: []string{"TidegateSlotNotSeen"},
		says: "lacks a privilege", firstStep: "tidegate status", happen: (*source).revokeGrants,
	},
	{
		name: "outbox-locked", alert: "TidegateStandstill", pages: true, warnings: []string{"TidegateRestricted", "TidegateSlotNotSeen"},
		says: "is locked", firstStep: "tidegate status", only: "poll", happen: (*source).lockOutbox,
	},
	{
		name: "row-locked", alert: "TidegateProblem", pages: true, cause: "postgres_lock", warnings: []string{"TidegateInstanceDown"},
		says: "holds a lock", firstStep: "tidegate status", only: "poll", happen: (*source).lockRow,
	},
	{name: "row-parked", alert: "TidegateRowsParked", firstStep: "tidegate parked", happen: (*source).parkRow},
	{
		name: "all-rows-parked", alert: "TidegateStandstill", pages: true, warnings: []string{"TidegateRowsParked"},
		says: "keep being parked, and none is stored", firstStep: "tidegate status", creeps: true, happen: (*source).parkEveryRow,
	},
	{name: "monitor-dead", alert: "TidegateMonitorGone", firstStep: "Start the process again", happen: (*source).killMonitor},
	{name: "second-bridge-dead", alert: "TidegateInstanceDown", firstStep: "start it again", happen: (*source).killSecondBridge},
	{name: "rolling-restart", happen: (*source).restartInTurn},
}

// isAlone reports whether the incident's alert is the only one of these, apart from its warnings.
func (in incident) isAlone(alerts []string) bool {
	others := slices.DeleteFunc(slices.Clone(alerts), func(name string) bool { return slices.Contains(in.warnings, name) })
	return slices.Equal(others, strings.Fields(in.alert))
}

// ofKind returns the incidents that a kind of source can have.
func ofKind(kind string, all ...incident) []incident {
	return slices.DeleteFunc(slices.Clone(all), func(in incident) bool { return in.only != "" && in.only != kind })
}

func TestEachIncidentRaisesOneAlert(t *testing.T) {
	t.Parallel()
	checkIncidents(t, storedRecordings(t))
}

// checkIncidents puts all incidents into one Prometheus, so it also shows that sources do not silence each other.
func checkIncidents(t *testing.T, all recordings) {
	t.Helper()
	scenes, wanted := all.singleIncidents(false, true)
	raised := evaluate(t, scenes, incidentMinutes, 1)
	for name, in := range wanted {
		got, want := raised[name], strings.Fields(in.alert)
		if !in.isAlone(got.ever) || !in.isAlone(got.atEnd) {
			t.Errorf("%s: %v have fired, and %v still do; want %v", name, got.ever, got.atEnd, want)
		}
		if got.pagesAtEnd != in.pages {
			t.Errorf("%s: pages is %v", name, got.pagesAtEnd)
		}
	}
}

// singleIncidents returns a scene for each incident of each kind of source, with each value of scene.pods, and the incidents by scene.
func (all recordings) singleIncidents(withPods ...bool) (scenes []scene, byScene map[string]incident) {
	byScene = map[string]incident{}
	for _, kind := range sourceKinds {
		for _, in := range ofKind(kind, incidents...) {
			for _, pods := range withPods {
				s := all.scene(kind, in)
				s.pods = pods
				if pods {
					s.name += "-pods"
				}
				scenes = append(scenes, s)
				byScene[s.name] = in
			}
		}
	}
	return scenes, byScene
}

func TestNoIncidentSilencesAnother(t *testing.T) {
	t.Parallel()
	all := storedRecordings(t)
	var scenes []scene
	for _, kind := range sourceKinds {
		possible := ofKind(kind, incidents...)
		for i, first := range possible {
			for _, second := range possible[i+1:] {
				// These recordings do not combine: in that of the restart, the bridge that takes over the slot parks nothing.
				contradict := kind == "wal" && first.name == "all-rows-parked" && second.name == "rolling-restart"
				if (first.pages || second.pages) && !contradict {
					scenes = append(scenes, all.scene(kind, first, second))
				}
			}
		}
	}
	raised := evaluate(t, scenes, incidentMinutes, 1)
	for _, s := range scenes {
		if !raised[s.name].pagesAtEnd {
			t.Errorf("%s: no page, only %v", s.name, raised[s.name].atEnd)
		}
	}
}

func TestWALNearItsLimitPagesDuringEveryIncident(t *testing.T) {
	t.Parallel()
	all := storedRecordings(t)
	var scenes []scene
	for _, in := range ofKind("wal", incidents...) {
		s := all.scene("wal", in, walNearLimit)
		if in.blinds { // only a monitor with another role or route can see the WAL
			s = all.scene("wal", in)
			for _, phase := range s.phases {
				phase["other-monitor"] = all["wal/"+walNearLimit.name][0]["monitor"]
			}
		}
		scenes = append(scenes, s)
	}
	raised := evaluate(t, scenes, incidentMinutes, 1)
	for _, s := range scenes {
		if !slices.Contains(raised[s.name].atEnd, "TidegateWALNearlyUsed") {
			t.Errorf("%s: only %v", s.name, raised[s.name].atEnd)
		}
	}
}

func TestQuietNightRaisesNothing(t *testing.T) {
	t.Parallel()
	all := storedRecordings(t)
	const night, step = 12 * 60, 4
	for name, got := range evaluate(t, []scene{all.scene("wal", quiet), all.scene("poll", quiet)}, night, step) {
		t.Errorf("%s: %v", name, got.ever)
	}
}

func TestRunbookBeginsWithTheStepForTheIncident(t *testing.T) {
	page := read(t, runbooks)
	for _, in := range incidents {
		if in.alert == "" {
			continue
		}
		first := regexp.MustCompile(`(?m)^### .*\b` + in.alert + `\b.*\n\n((?:.+\n)+)`).FindStringSubmatch(page)
		if first == nil || !strings.Contains(first[1], in.firstStep) {
			t.Errorf("the runbook of %s does not begin with %q: %q", in.alert, in.firstStep, first)
		}
	}
}

func TestTableBeforeTheRunbooksListsEveryAlert(t *testing.T) {
	table, _, _ := strings.Cut(read(t, runbooks), "\n### ")
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			_, anchor, _ := strings.Cut(rule.Annotations["runbook_url"], "#")
			link := regexp.QuoteMeta("[" + rule.Alert + "](#" + anchor + ")")
			cellsBefore := map[string]string{"critical": "1", "warning": "2"}[rule.Labels["severity"]]
			if rule.Alert != "" && !regexp.MustCompile(`(?m)^\|([^|\n]*\|){`+cellsBefore+`}[^|\n]*`+link).MatchString(table) {
				t.Errorf("%s does not list %s as %s", runbooks, rule.Alert, rule.Labels["severity"])
			}
		}
	}
}
