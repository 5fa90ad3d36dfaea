package incidents_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

func TestOracleOfAGuideFails(t *testing.T) {
	for name, c := range map[string]struct {
		report                audit.Report
		losesEvents, resolved bool
	}{
		"right":                      {audit.Report{Late: 1}, false, true},
		"lost":                       {audit.Report{Missing: 1}, false, false},
		"invented":                   {audit.Report{Extra: 1}, false, false},
		"repeated":                   {audit.Report{Duplicate: 1}, false, false},
		"reordered":                  {audit.Report{OutOfOrder: 1}, false, false},
		"misplaced":                  {audit.Report{Misplaced: 1}, false, false},
		"undone by a restore":        {audit.Report{Extra: 1}, true, true},
		"repeated after a restore":   {audit.Report{Extra: 1, Duplicate: 1}, true, false},
		"a restore that undoes none": {audit.Report{}, true, false},
	} {
		if got := (&system{losesEvents: c.losesEvents}).isResolved(c.report); got != c.resolved {
			t.Errorf("%s: resolved is %v", name, got)
		}
	}
}

func TestOracleOfSymptomsFails(t *testing.T) {
	for text, want := range map[string]bool{
		"error: slot tidegate is lost (a.b)":   true,
		"error: slot tidegate is gone (a.b)":   false,
		"error: slot tidegate is lost (a-b)":   false,
		"error: slot tidegate\n is lost (a.b)": false,
	} {
		if got := shows(text, "slot … is lost (a.b)"); got != want {
			t.Errorf("%q shows the symptom: %v", text, got)
		}
	}
}
