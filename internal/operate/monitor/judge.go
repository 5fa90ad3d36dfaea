package monitor

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Judge passes the checks of a monitor to package condition.
type Judge struct {
	config *config.Config
	limits slotmonitor.Limits
	watch  condition.Watch

	// active is the last answer that was not from a standby.
	active   *bridgestatus.Status
	activeAt time.Time
}

// NewJudge returns a Judge that has seen no check yet.
func NewJudge(cfg *config.Config, limits slotmonitor.Limits) *Judge {
	return &Judge{config: cfg, limits: limits}
}

// Findings is condition.Watch.Check. Call it once for each check, from one goroutine.
func (j *Judge) Findings(c Check) (all []alert.Finding, judged bool) {
	return j.watch.Check(j.Facts(c))
}

// Facts returns the facts of a check that was just made.
func (j *Judge) Facts(c Check) condition.Facts {
	f := condition.Facts{
		Config: j.config, Limits: j.limits, Now: time.Now(),
		PostgresErr: c.Err, LoginRefused: c.LoginRefused, Backlog: c.Backlog, BacklogErr: c.BacklogErr,
	}
	if c.Err == nil {
		f.Server = new(*cmp.Or(c.Server, &slotmonitor.Server{}))
		f.Server.OtherSlots = c.Slots
	}
	if len(c.Slots) > 0 && c.Slots[0].Own {
		f.Server.OtherSlots = c.Slots[1:]
		if !f.Server.Standby {
			f.Slot = &c.Slots[0]
		}
	}

	if answer := j.preferActive(c.Answer); answer != nil {
		f.Bridge, f.Uptime = &answer.Bridge, c.Answer.Uptime.Duration()
		f.Server.TakeArchiver(answer.Server)
		f.Tables = answer.Tables
		f.Unsent = answer.Unsent
		f.Consumers = answer.Consumers
	}
	return f
}

// preferActive replaces the answer of a healthy standby by a recent one of the active bridge. One address may lead to both in turn.
// It remembers each answer that is not a standby's. nil stays nil.
func (j *Judge) preferActive(answer *bridgestatus.Status) *bridgestatus.Status {
	const recent = time.Minute
	switch {
	case answer == nil:
	case answer.Bridge.Role != string(health.RoleStandby):
		j.active, j.activeAt = answer, time.Now()
	case len(answer.Bridge.Problems) == 0 && time.Since(j.activeAt) < recent:
		return j.active
	}
	return answer
}
