package deploy_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var (
	alertsRead  = regexp.MustCompile(`ALERTS(\{[^}]*\})?`)
	firingPages = regexp.MustCompile(`^\{alertstate="firing", severity="critical", alertname=~?"Tidegate\(?([\w|]+)\)?"\}$`)
	recordName  = regexp.MustCompile(`tidegate:\w+:\w+`)
)

// suppressors returns the alerts that an expression reads. They must be firing and critical, except for the alert that keeps itself.
func suppressors(t *testing.T, rule, expr string) (names []string) {
	t.Helper()
	for _, selector := range alertsRead.FindAllStringSubmatch(expr, -1) {
		if selector[1] == `{alertstate="firing", alertname="`+rule+`"}` {
			continue
		}
		pages := firingPages.FindStringSubmatch(selector[1])
		if pages == nil {
			t.Errorf("%s reads %s, which may be pending, or no page", rule, selector[0])
			continue
		}
		for name := range strings.SplitSeq(pages[1], "|") {
			names = append(names, "Tidegate"+name)
		}
	}
	return names
}

// A rule reads only rules above it, so no two alerts can suppress each other.
func TestOnlyAnEarlierPageSuppressesAnAlert(t *testing.T) {
	var records []string
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		var pages []string // Another group is evaluated at another time, so its alerts may be out of date.
		for _, rule := range group.Rules {
			name := rule.Alert + rule.Record
			for _, read := range suppressors(t, name, rule.Expr) {
				if !slices.Contains(pages, read) {
					t.Errorf("%s reads %s, which is no critical alert above it in its group", name, read)
				}
			}

			records = append(records, rule.Record)
			for _, read := range recordName.FindAllString(rule.Expr, -1) {
				if !slices.Contains(records, read) {
					t.Errorf("%s reads %s, which is not recorded above it", name, read)
				}
			}

			if rule.Labels["severity"] == "critical" {
				pages = append(pages, rule.Alert)
			}
		}
	}
}

// An alert that is pending suppresses nothing, so a longer "for" is like a removal.
func TestEveryIncidentPagesWithoutAnyOneAlert(t *testing.T) {
	t.Parallel()
	var removable []string
	for _, in := range incidents {
		removable = append(removable, in.alert)
	}
	if testkit.IsLong() {
		removable = alertNames(t)
	}
	slices.Sort(removable)
	removable = slices.DeleteFunc(slices.Compact(removable), func(name string) bool { return name == "" })

	scenes, byScene := storedRecordings(t).singleIncidents(false)
	for _, removed := range removable {
		t.Run(removed, func(t *testing.T) {
			t.Parallel()
			raised := evaluateWith(t, withoutAlert(t, shippedRules(t), removed), scenes, incidentMinutes, 1)
			for name, in := range byScene {
				got := raised[name]
				if in.alert != removed && !in.isAlone(got.ever) {
					t.Errorf("%s: %v have fired, want %q", name, got.ever, in.alert)
				}
				lastResortRemoved := in.alert == removed && removed == lastResort
				if got.pagesAtEnd != in.pages && !lastResortRemoved {
					t.Errorf("%s: pages is %v, with %v", name, got.pagesAtEnd, got.atEnd)
				}
			}
		})
	}
}

// lastResort is the alert that pages for events that stand still, if no other one does.
const lastResort = "TidegateStandstill"

func alertNames(t *testing.T) (names []string) {
	t.Helper()
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			if rule.Alert != "" {
				names = append(names, rule.Alert)
			}
		}
	}
	return names
}

func TestEachThresholdHasOneValueAndIsDocumented(t *testing.T) {
	page := read(t, runbooks)
	thresholds := regexp.MustCompile(`(?m)([\d.]+) # (\w+)$`).FindAllStringSubmatch(read(t, "deploy/"+rulesFile), -1)
	if len(thresholds) == 0 {
		t.Fatal("found no threshold")
	}
	for _, threshold := range thresholds {
		if row := "| `" + threshold[2] + "` | " + threshold[1] + " |"; !strings.Contains(page, row) {
			t.Errorf("%s lacks the row %s", runbooks, row)
		}
	}
}

// Dashboards and routes of Alertmanager use the names that the last release ships.
func TestReleasedRuleNamesStay(t *testing.T) {
	rules := read(t, "deploy/"+rulesFile)
	for name := range strings.Lines(read(t, "deploy/testdata/released-rules.txt")) {
		if !strings.Contains(rules, "- "+name) {
			t.Errorf("the rules lack %s", name)
		}
	}
}
