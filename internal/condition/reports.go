package condition

import (
	"cmp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

// report says what a name of package health means. Without a kind, it is a Problem or a Restriction. Without a step, tidegate doctor finds one.
type report struct {
	title, hint, command string
	kind                 Kind
	// needsWhy means that the hint refers to the text of the bridge.
	needsWhy bool
}

var reports = map[string]report{
	health.ProblemSession:    {title: "The bridge cannot publish, and keeps trying"},
	health.ProblemSlot:       {title: "The bridge cannot publish until its slot is created", hint: endTransaction, needsWhy: true},
	health.ProblemOwner:      {title: "The bridge cannot publish, because another environment owns this source"},
	health.ProblemNATS:       {title: "The bridge cannot publish, because it cannot reach NATS", kind: BridgeWithoutNATS, hint: restartNATS},
	health.ProblemPublish:    {title: "The bridge cannot publish, because NATS does not store its messages", kind: NotStored, hint: checkStream},
	health.ProblemLookup:     {title: "The bridge cannot publish, because it waits for PostgreSQL"},
	health.ProblemCheckpoint: {title: "The bridge cannot save its progress in NATS"},
	health.ProblemDrift:      {title: "The bridge cannot check the publication"},
	health.ProblemParking:    {title: "The bridge cannot publish, because too many rows are parked", command: "tidegate parked"},
	health.ProblemConsumers:  {title: "The bridge cannot publish, because the stream has no consumer for a subject", hint: createConsumer, needsWhy: true},
	health.ProblemSetup:      {title: "This instance could not publish"},
	health.ProblemPermission: {title: "The bridge cannot publish, because " + natsfault.Subject.Title(), kind: NotStored, hint: natsfault.Subject.Step()},
	health.ProblemPostgres:   {title: "The bridge waits for an answer from PostgreSQL", hint: checkStatement, needsWhy: true},

	health.ProblemParked:     {title: "Rows are parked", command: "tidegate parked"},
	health.ProblemContested:  {title: "Another environment has tried to publish this source", hint: stopRival},
	health.ProblemMapping:    {title: "An outbox is not published as configured", kind: RowsWait},
	health.ProblemKey:        {title: "An outbox cannot be verified or repaired, because its table does not fit the configuration", hint: asShown, needsWhy: true},
	health.ProblemLock:       {title: "An outbox is locked, so its rows wait", kind: RowsWait, hint: pgsession.UnlockAdvice},
	health.ProblemOutbox:     {title: "An outbox is stopped, so its rows wait", kind: RowsWait, hint: asShown, needsWhy: true},
	health.ProblemForeign:    {title: "An outbox is stopped, because a foreign table of it reads partitions", kind: RowsWait},
	health.ProblemMark:       {title: "An outbox is stopped, because the column of its mark was replaced", kind: RowsWait, hint: asShown, needsWhy: true},
	health.ProblemExtra:      {title: "PostgreSQL has lost transactions whose events are published", hint: records.UndoneHint},
	health.ProblemDropped:    {title: "An outbox was dropped, and is still configured", hint: asShown, needsWhy: true},
	health.ProblemFeatures:   {title: "The feature table of an outbox is missing, or not published", hint: asShown, needsWhy: true},
	health.ProblemStale:      {title: "Events are not published as they were committed", kind: Stale, hint: records.StaleHint},
	health.ProblemUntried:    {title: "NATS may refuse the first event of an outbox or a table", hint: natsuser.AllowOrTry, needsWhy: true},
	health.ProblemRecord:     {title: "A record in NATS is damaged", hint: asShown, needsWhy: true},
	health.ProblemGeometry:   {title: "Events are published without their geometry", hint: asShown, needsWhy: true},
	health.ProblemCapture:    {title: captureTitle},
	health.ProblemTableCheck: {title: "The bridge cannot check the published tables"},
	health.ProblemCopy:       {title: "The snapshot of a table does not advance", hint: endCopyWait, needsWhy: true},
	health.ProblemActive:     {title: "The active bridge makes no progress", kind: RowsWait, hint: askActive},
	health.ProblemShared:     {title: "An outbox or a table is not published as configured"},
	health.ProblemGap:        {title: gapTitle, kind: GapOpen, command: incident.Command},
}

const (
	captureTitle = "A capture trigger needs attention"
	gapTitle     = "Events may be missing"

	checkStatement = "if no lock is named, look in pg_stat_activity for the bridge's sessions. Wait if one of them is working, and otherwise restart this instance"
)

// nameOf returns the name of a problem, and what it concerns, if it says that.
func nameOf(p health.Problem) (name, concerns string) {
	if _, known := reports[p.What]; known {
		return p.What, ""
	}
	name, concerns, _ = strings.Cut(p.What, " ")
	return name, concerns
}

// reported returns the finding for something that the bridge reports. A newer bridge may report an unknown name.
func reported(kind Kind, level slotmonitor.Level, reason string, p health.Problem) Finding {
	name, concerns := nameOf(p)
	r := reports[name]

	found := finding(cmp.Or(r.kind, kind), level, reason, p.Why, r.command)
	found.Title = cmp.Or(r.title, "The bridge needs attention: "+p.What)
	found.Since = p.Since
	found.Hint = cmp.Or(stepByCause(p), r.hint)
	if found.Hint == "" {
		found.Command = cmp.Or(r.command, runDoctor)
	}

	if concerns != "" {
		found.subject, found.chatTitle = p.What, found.Title+" ("+p.What+")"
	}
	if r.needsWhy {
		found.chatStep = "tidegate status shows the cause, and what to do"
	}
	return found
}

// problem returns the finding for what keeps a bridge from publishing.
func problem(p health.Problem) Finding {
	found := reported(Problem, slotmonitor.Critical, "the bridge cannot publish: "+p.What, p)
	if IsFull(p) {
		found.full = true
		found.namesServer = true
		found.Title = "The bridge cannot publish, because a stream or the storage of NATS is full"
		found.Hint = errorpolicy.MakeRoom
		found.Command = ""
	}
	return found
}

// IsFull reports whether the cause of a problem is that NATS has no room.
func IsFull(p health.Problem) bool { return p.Cause == publish.ReasonStreamFull }

// restriction returns the finding for what needs attention although the bridge publishes.
func restriction(p health.Problem) Finding {
	found := reported(Restriction, slotmonitor.Warn, "the bridge works with a restriction: "+p.What, p)
	switch p.What {
	case health.ProblemGap:
		found.Why = strings.TrimSuffix(p.Why, "; "+records.GapHint)
		found.Since = time.Time{}
	case health.ProblemActive:
		found.Level = slotmonitor.Critical
		found.Reasons = []string{"the active bridge makes no progress: " + p.Why}
		found.Since = time.Time{}
	}
	if found.Kind == Stale {
		found.Level = slotmonitor.Critical
		found.Reasons = []string{p.Why + "; " + found.Hint}
		found.chatTitle = found.Title + ": " + p.Why // it quotes no error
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
