package chart_test

import (
	"maps"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
)

// expressions renders the rules, and returns their expressions by name.
func expressions(t *testing.T, alerts string) map[string]string {
	t.Helper()
	manifest := render(t, "alerts: {enabled: true, "+alerts+"}")["monitoring/prometheusrule.yaml"]
	all := map[string]string{}
	for _, group := range parse[monitoringv1.PrometheusRule](t, manifest).Spec.Groups {
		for _, rule := range group.Rules {
			all[rule.Alert+rule.Record] = rule.Expr.String()
		}
	}
	return all
}

func TestEachAlertCanBeSwitchedOffAlone(t *testing.T) {
	all := expressions(t, "disabled: {TidegateDrift: false}")
	if all["TidegateDrift"] == "" {
		t.Fatal("false has switched an alert off")
	}
	for name := range all {
		if !strings.HasPrefix(name, "Tidegate") {
			continue
		}
		want := maps.Clone(all)
		delete(want, name)
		if !maps.Equal(expressions(t, "disabled: {"+name+": true}"), want) {
			t.Errorf("switching off %s does not remove exactly that alert", name)
		}
	}
}

func TestThresholdChangesEveryRuleThatHasIt(t *testing.T) {
	want := expressions(t, "thresholds: null")
	for rule, change := range map[string][2]string{
		"TidegateWALNearlyUsed":         {"> 0.8", "> 0.95"},
		"TidegateOtherSlotFillsDisk":    {"> 0.8", "> 0.95"},
		"tidegate:slot_too_large:bytes": {"* 10", "* 50"},
		"TidegateParkingNearlyFull":     {"> 8000", "> 8e+06"},
	} {
		want[rule] = strings.Replace(want[rule], change[0], change[1], 1)
	}

	// With --set, Helm passes a fraction as a string.
	got := expressions(t, `thresholds: {walUsedCritical: "0.95", walWithoutLimitGiB: 50, parkedRows: 8000000, restarts: null}`)
	for rule := range want {
		if got[rule] != want[rule] {
			t.Errorf("%s is %s, want %s", rule, got[rule], want[rule])
		}
	}
}
