package errorpolicy

import (
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Values of Cause that other packages decide by.
const (
	CauseNATSPermission     = "nats_permission" // NATS refuses a subject or a login
	CausePostgresPermission = "postgres_permission"
	CauseDamagedRecord      = "damaged_record"
)

// Cause returns the name of an error's cause, as the label of tidegate_problem_cause. It returns "" if the cause has no name.
func Cause(err error) string {
	side, reason := Reason(err)
	switch {
	case publish.IsStreamFull(err):
		return publish.ReasonStreamFull
	case errors.Is(err, nats.ErrPermissionViolation), reason == publish.ReasonPermission:
		return CauseNATSPermission
	case isDenied(err):
		return CausePostgresPermission
	case pgsession.IsStandby(err):
		return "postgres_standby"
	case pgsession.IsLockTimeout(err):
		return health.CausePostgresLock
	case errors.Is(err, ErrHeldUp):
		return "postgres_slow"
	case kvrecord.Damage(err) != nil:
		return CauseDamagedRecord
	case IsNotCovered(err):
		return publish.ReasonNotCovered
	case side == SideNATS && reason != publish.ReasonUnexpected:
		return reason
	}
	return ""
}
