package remove

import "testing"

func TestAPlanNeedsYesAndItsRisksNeedForce(t *testing.T) {
	risky := []string{"stream OUTBOX holds messages"}
	for name, c := range map[string]struct {
		risks            []string
		yes, force, want bool
	}{
		"no flag":               {},
		"only force":            {force: true},
		"yes":                   {yes: true, want: true},
		"a risk and yes":        {risks: risky, yes: true},
		"a risk and only force": {risks: risky, force: true},
		"a risk and both":       {risks: risky, yes: true, force: true, want: true},
	} {
		if got := (&Plan{Risks: c.risks}).IsApproved(c.yes, c.force); got != c.want {
			t.Errorf("%s: approved is %t", name, got)
		}
	}
}
