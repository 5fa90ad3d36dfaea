package status

import (
	"cmp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// titles say in the user's words what the names of package health mean.
var titles = map[string]string{
	health.ProblemSession:    "The bridge cannot publish, and keeps trying",
	health.ProblemSlot:       "The bridge cannot publish until its slot is created",
	health.ProblemOwner:      "The bridge cannot publish, because another environment owns this source",
	health.ProblemNATS:       "The bridge cannot publish, because it cannot reach NATS",
	health.ProblemPublish:    "The bridge cannot publish, because NATS does not store its messages",
	health.ProblemLookup:     "The bridge cannot publish, because it waits for PostgreSQL",
	health.ProblemCheckpoint: "The bridge cannot save its progress in NATS",
	health.ProblemDrift:      "The bridge cannot check the publication",
	health.ProblemParking:    "The bridge cannot publish, because too many rows are parked",
	health.ProblemConsumers:  "The bridge cannot publish, because the stream has no consumer for a subject",
	health.ProblemSetup:      "This instance could not publish",

	health.ProblemParked:     "Rows are parked",
	health.ProblemContested:  "Another environment has tried to publish this source",
	health.ProblemRollback:   "Events may be missing since PostgreSQL was restored",
	health.ProblemMapping:    "An outbox is not published as configured",
	health.ProblemKey:        "An outbox cannot be verified or repaired, because its table does not fit the configuration",
	health.ProblemLock:       "An outbox is locked, so its rows wait",
	health.ProblemForeign:    "An outbox is stopped, because a foreign table of it reads partitions",
	health.ProblemRecord:     "A record in NATS is damaged",
	health.ProblemGeometry:   "Events are published without their geometry",
	health.ProblemCapture:    captureTitle,
	health.ProblemTableCheck: "The bridge cannot check the published tables",
	health.ProblemCopy:       "The copy of a table does not advance",
	health.ProblemActive:     "The active bridge makes no progress",
	health.ProblemShared:     "An outbox or a table is not published as configured",
}

const (
	captureTitle = "A capture trigger needs attention"
	gapTitle     = "Events may be missing"
)

// titleOf returns the title of a problem. Its name may be followed by what it concerns, and a newer bridge may report an unknown one.
func titleOf(p health.Problem) string {
	name, _, _ := strings.Cut(p.What, " ")
	return cmp.Or(titles[p.What], titles[name], "The bridge needs attention: "+p.What)
}

// reported returns the finding for something that the bridge reports.
func reported(kind Kind, level slotmonitor.Level, reason string, p health.Problem) Finding {
	found := finding(kind, level, reason, p.Why, "")
	found.Title = titleOf(p)
	found.Since = p.Since
	found.Hint = ownStep(p)
	if found.Hint == "" {
		found.Command = runDoctor
	}
	return found
}

// problem returns the finding for what keeps a bridge from publishing.
func problem(p health.Problem) Finding {
	found := reported(Problem, slotmonitor.Critical, "the bridge cannot publish: "+p.What, p)
	switch p.What {
	case health.ProblemNATS:
		found.Kind = BridgeWithoutNATS
		found.Hint = restartNATS
		found.Command = ""
	case health.ProblemPublish:
		found.Kind = NotStored
	case health.ProblemParking:
		found.Command = "tidegate parked"
	}

	if instance.IsFull(p) {
		found.full = true
		found.namesServer = true
		found.Title = "The bridge cannot publish, because a stream or the storage of NATS is full"
		found.Hint = errorpolicy.MakeRoom
		found.Command = ""
	}
	return found
}

// postgresTitles say what the faults of errorpolicy.PostgresFault mean.
var postgresTitles = map[string]string{
	errorpolicy.PostgresUnavailable: "The bridge cannot publish, because it cannot reach PostgreSQL",
	errorpolicy.PostgresLogin:       "The bridge cannot publish, because PostgreSQL refuses its login",
	errorpolicy.PostgresPermission:  "The bridge cannot publish, because its role lacks a privilege in PostgreSQL",
	errorpolicy.PostgresStandby:     "The bridge cannot publish, because PostgreSQL is a standby or read-only",
	errorpolicy.PostgresLock:        "The bridge cannot publish, because another session holds a lock in PostgreSQL",
	errorpolicy.PostgresSlow:        "The bridge cannot publish, because it waits for PostgreSQL",
}

// postgresFault returns how PostgreSQL causes a problem, or "". For a bridge of release 0.7.0 or earlier, only the text shows that.
func postgresFault(b *slotmonitor.Bridge, p health.Problem) string {
	if p.What != health.ProblemSession {
		return ""
	}

	notConnected := strings.Contains(p.Why, pinned.OpenSQL) || strings.Contains(p.Why, pinned.OpenReplication)
	if b.PostgresFault == "" && notConnected {
		return errorpolicy.PostgresError
	}
	return b.PostgresFault
}

// withPostgresFault returns the finding for a problem that PostgreSQL causes.
func withPostgresFault(found Finding, fault string) Finding {
	title, named := postgresTitles[fault]
	found.Title = cmp.Or(title, "The bridge cannot publish, because of an error of PostgreSQL")
	found.namesServer = named
	switch fault {
	case errorpolicy.PostgresLock, errorpolicy.PostgresSlow:
		found.Hint, found.Command = errorpolicy.FindBlocker, ""
	case errorpolicy.PostgresUnavailable:
		found.Hint = "check that PostgreSQL is running, and that the bridge can reach it. The bridge then goes on by itself"
	}
	return found
}

const askActive = "a standby has answered; to learn more, give the address of the active bridge with --bridge"

const restartNATS = "check that NATS is running, and that the bridge can reach it. The bridge then goes on by itself, and loses nothing"

// restriction returns the finding for what needs attention although the bridge publishes.
func restriction(p health.Problem) Finding {
	found := reported(Restriction, slotmonitor.Warn, "the bridge works with a restriction: "+p.What, p)

	name, _, _ := strings.Cut(p.What, " ")
	switch name {
	case health.ProblemLock, health.ProblemForeign, health.ProblemMapping:
		found.Kind = RowsWait
	case health.ProblemParked:
		found.Command = "tidegate parked"
	case health.ProblemGap:
		found.Kind = GapOpen
		found.Title = gapTitle
		found.Why = strings.TrimSuffix(p.Why, "; "+records.GapHint)
		found.Since = time.Time{}
		found.Command = incident.Command
	case health.ProblemActive:
		found.Kind = RowsWait
		found.Level = slotmonitor.Critical
		found.Reasons = []string{"the active bridge makes no progress: " + p.Why}
		found.Since = time.Time{}
		found.Hint = askActive
		found.Command = ""
	case health.ProblemRollback:
		found.Kind = GapOpen
		found.Command = incident.Command
	}
	return found
}
