package condition

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestObstacleNeedsAnOperatorOnlyIfItCannotEndByItself(t *testing.T) {
	const none, passing, lasting = "none", "passing", "lasting"
	with := func(what, cause string) []health.Problem { return []health.Problem{{What: what, Cause: cause}} }
	session := with(health.ProblemSession, "")

	for name, c := range map[string]struct {
		bridge slotmonitor.Bridge
		want   string
	}{
		"healthy":                  {slotmonitor.Bridge{}, none},
		"full stream":              {slotmonitor.Bridge{Problems: with(health.ProblemPublish, publish.ReasonStreamFull)}, lasting},
		"no room for a checkpoint": {slotmonitor.Bridge{Problems: with(health.ProblemCheckpoint, publish.ReasonStreamFull)}, lasting},
		"too many parked rows":     {slotmonitor.Bridge{Problems: with(health.ProblemParking, "")}, lasting},
		"no consumer":              {slotmonitor.Bridge{Problems: with(health.ProblemConsumers, "")}, lasting},
		"refused subject":          {slotmonitor.Bridge{Problems: with(health.ProblemPermission, "")}, lasting},
		"missing privilege":        {slotmonitor.Bridge{Problems: with(health.ProblemDrift, errorpolicy.CausePostgresPermission)}, lasting},
		"login to PostgreSQL":      {slotmonitor.Bridge{Problems: session, PostgresFault: errorpolicy.PostgresLogin}, lasting},
		"login to NATS":            {slotmonitor.Bridge{Problems: session, NATSFault: natsfault.Login}, lasting},
		"stopped outbox":           {slotmonitor.Bridge{Degraded: with(health.ProblemOutbox+" public.outbox", "")}, lasting},
		"behind a passing one":     {slotmonitor.Bridge{Problems: append(with(health.ProblemLookup, ""), with(health.ProblemParking, "")...)}, lasting},

		"duplicate window":     {slotmonitor.Bridge{Problems: with(health.ProblemPublish, "")}, passing},
		"timeout":              {slotmonitor.Bridge{Problems: with(health.ProblemPublish, publish.ReasonTimeout)}, passing},
		"no quorum":            {slotmonitor.Bridge{Problems: session, NATSFault: natsfault.NoQuorum}, passing},
		"PostgreSQL is down":   {slotmonitor.Bridge{Problems: session, PostgresFault: errorpolicy.PostgresUnavailable}, passing},
		"slot creation":        {slotmonitor.Bridge{Problems: with(health.ProblemSlot, "")}, passing},
		"locked outbox":        {slotmonitor.Bridge{Degraded: with(health.LockOn("public.outbox"), "")}, passing},
		"from a newer release": {slotmonitor.Bridge{Problems: with("unheard", "of")}, passing},

		"another outbox": {slotmonitor.Bridge{Degraded: with(health.ProblemOutbox+" public.other", "")}, none},
		"parked rows":    {slotmonitor.Bridge{Degraded: with(health.ProblemParked, "")}, none},
		"a standby":      {slotmonitor.Bridge{Role: "standby", Problems: with(health.ProblemSetup, errorpolicy.CauseNATSPermission)}, none},
	} {
		got := none
		if o := ObstacleOf(&c.bridge, "public.outbox"); o != nil {
			if got = passing; o.NeedsOperator {
				got = lasting
			}
			if o.Next() == "" {
				t.Errorf("%s has no step", name)
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
