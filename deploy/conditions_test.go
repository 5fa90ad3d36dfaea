package deploy_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestConditionsHaveTheSeverityOfTheirRules(t *testing.T) {
	severities := map[string]string{}
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			severities[strings.TrimPrefix(rule.Alert, "Tidegate")] = rule.Labels["severity"]
		}
	}

	for _, c := range condition.All {
		has := map[string]bool{}
		for name := range strings.FieldsSeq(c.Rules) {
			has[severities[name]] = true
		}
		agrees := map[condition.Severity]bool{
			condition.Warning:  has["warning"] && !has["critical"],
			condition.Critical: has["critical"] && !has["warning"],
			condition.Varies:   has["critical"],
		}[c.Severity]

		switch {
		case has[""]:
			t.Errorf("%s: one of the rules %s does not exist", c.Kind, c.Rules)
		case !agrees && c.Differs == "":
			t.Errorf("%s: its rules have another severity; change that, or give the reason in Differs", c.Kind)
		case agrees && c.Differs != "":
			t.Errorf("%s: it no longer differs from its rules", c.Kind)
		}
	}
}

func TestEveryProblemAndRestrictionHasATitle(t *testing.T) {
	for _, s := range healthStates(t) {
		b := &slotmonitor.Bridge{Ready: true, Degraded: []health.Problem{{What: s.what}}}
		if s.method == "Report" {
			b.Problems, b.Degraded = b.Degraded, nil
		}
		for _, found := range condition.Judge(&condition.Facts{Config: &config.Config{}, Bridge: b}) {
			if strings.HasSuffix(found.Title, ": "+s.what) {
				t.Errorf("package condition has no title for %s", s.what)
			}
		}
	}
}
