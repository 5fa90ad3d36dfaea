package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Facts is what was read of a source and its bridge.
type Facts struct {
	Config *config.Config

	Bridge        *slotmonitor.Bridge // nil if none answers
	BridgeUnknown string
	OtherBridge   bool                 // one of another source or slot has answered
	ParkedUnknown string               // why the numbers of parked rows in Bridge mean nothing
	Slot          *slotmonitor.Report  // nil with polling, and after PostgresErr
	Backlog       *slotmonitor.Backlog // only with polling
	PostgresErr   error
	Undecodable   string // why PostgreSQL cannot decode the slot, if a trial has shown that
	Tables        []changes.Status
	TablesUnknown string
	Captures      []string // what is wrong with each capture that has ended or fails
	Gap           string   // the open gap, if no bridge reports it
	Unsent        []slotmonitor.Unsent
	// CapturesUnknown says what this process has waited for in vain, when it read the captures. It is no finding.
	CapturesUnknown string
	// NoCheckpoint and HasCheckpoint are read only if no active bridge answers. Neither is set if NATS cannot be read.
	NoCheckpoint, HasCheckpoint bool

	// NoJetStream is the answer of NATS if JetStream is switched off. It is read only if the bridge has a problem.
	NoJetStream error

	// Only the console reads NATS for its own sake.
	NATSErr    error
	StreamErrs []error
}

// runDoctor names the statement or setting for what it finds.
const runDoctor = "tidegate doctor"

// Judge returns what is wrong. It is the only place that judges health, for tidegate status, the console and the monitor.
// It reads no server. The findings are not sorted by urgency, and one about the slot may have the level ok.
func Judge(f *Facts) []Finding {
	all := slices.Concat(f.stored(), f.servers(), f.decoding(), f.slot(), f.backlog(), f.bridge(), f.unsent(), f.tables())
	f.adviseOnSymptoms(all)
	return all
}

// stored judges the captures and the gap.
func (f *Facts) stored() (all []Finding) {
	for _, fault := range f.Captures {
		all = append(all, Finding{
			Kind: CaptureFails, Level: slotmonitor.Warn, Reasons: []string{fault + "; run " + runDoctor},
			Title: captureTitle, Why: fault, Command: runDoctor,
		})
	}
	if f.Gap != "" {
		all = append(all, Finding{
			Kind: GapOpen, Level: slotmonitor.Warn, Reasons: []string{incident.GapOpen.Incident(f.Gap).What + "; " + records.GapHint},
			Title: gapTitle, Why: f.Gap, Command: incident.Command,
		})
	}
	return all
}

// servers judges whether this process can read NATS and PostgreSQL. A bridge that answers reports whether it is affected too.
func (f *Facts) servers() (all []Finding) {
	if f.NATSErr != nil {
		down := finding(NATSDown, slotmonitor.Critical, "NATS cannot be reached", f.NATSErr.Error(), runDoctor)
		down.Hint = publish.Explain(f.NATSErr)
		all = append(all, down)
	}

	if pgsession.IsLockTimeout(f.PostgresErr) {
		return append(all, f.locked())
	}
	if f.PostgresErr != nil {
		down := finding(PostgresDown, slotmonitor.Warn, "PostgreSQL cannot be read", f.PostgresErr.Error(), runDoctor)
		down.Hint = cmp.Or(slot.Explain(f.PostgresErr), "check that the server is running and that postgres.url is correct")
		if exitcode.Code(f.PostgresErr) == exitcode.Usage { // the server has answered, as about a table that cannot be polled
			down.Hint = cmp.Or(exitcode.Hint(f.PostgresErr), down.Hint)
		}
		if f.Bridge == nil {
			down.Level = slotmonitor.Critical
		}
		all = append(all, down)
	}
	return all
}

// locked returns the finding for a table that cannot be read because of a lock. The lock hides the age of the backlog. So the time for
// which the bridge has waited takes its place.
func (f *Facts) locked() Finding {
	found := finding(Locked, slotmonitor.Warn, "a table in PostgreSQL is locked, so its rows wait", f.PostgresErr.Error(), "")
	found.Hint = pgsession.UnlockAdvice
	if f.Bridge == nil {
		found.Level = slotmonitor.Critical
		return found
	}

	limit := f.Config.Monitor.Critical.Age
	for _, p := range f.Bridge.Degraded {
		name, _, _ := strings.Cut(p.What, " ")
		if name == health.ProblemLock && limit > 0 && time.Since(p.Since) >= limit {
			found.Level = slotmonitor.Critical
		}
	}
	return found
}

// decoding judges a slot that PostgreSQL cannot decode.
func (f *Facts) decoding() []Finding {
	if f.Undecodable == "" {
		return nil
	}
	return []Finding{{
		Kind: SlotUndecodable, Level: slotmonitor.Critical, Reasons: []string{f.Undecodable + ": run " + incident.Command},
		Title: "The slot cannot be read any further", Why: f.Undecodable, Command: incident.Command,
	}}
}

// slot judges a slot that is lost, missing, retains too much WAL, or whose publication leaves rows out.
// A drift takes the level of the slot, even if that is ok.
func (f *Facts) slot() []Finding {
	r := f.Slot
	if r == nil {
		return nil
	}

	drifts, otherCauses := splitCauses(r)
	if r.Level == slotmonitor.Lost {
		return slices.Insert(drifts, 0, lostSlot(r))
	}
	if !r.Exists && r.Level != slotmonitor.OK {
		return slices.Insert(drifts, 0, f.missingSlot())
	}

	if len(drifts) > 0 { // the advice is the same for all
		drifts[0].Reasons = []string{incident.PublicationAltered.Advice()}
	}
	if len(r.Reasons) == 0 {
		return drifts
	}

	retains := Finding{
		Kind: SlotRetains, Level: r.Level, Reasons: slices.Clone(r.Reasons),
		Title: sentence(r.Reasons[0]),
		Why:   strings.Join(slices.Concat(r.Reasons[1:], otherCauses), "; "),
	}
	return slices.Insert(drifts, 0, retains)
}

// splitCauses returns a finding for each drift of the publication, and the texts of the report's other causes.
func splitCauses(r *slotmonitor.Report) (drifts []Finding, others []string) {
	for _, c := range r.Causes {
		if c.Kind != slotmonitor.CauseDrift {
			others = append(others, c.Text)
			continue
		}
		drifts = append(drifts, Finding{
			Kind: Drift, Level: r.Level, Title: "The publication leaves rows out", Why: c.Text,
			Hint: incident.PublicationAltered.Advice(), Command: incident.Command,
		})
	}
	return drifts, others
}

func lostSlot(r *slotmonitor.Report) Finding {
	return Finding{
		Kind:    SlotLost,
		Level:   r.Level,
		Reasons: append(slices.Clone(r.Reasons), incident.SlotLost.Advice()),
		Title:   "The slot is lost",
		Why:     invalidation.Cause(r.Invalid) + ". Nothing is published until the slot is created again",
		Hint:    "So that it does not happen again, " + invalidation.Advice(r.Invalid, nil),
		Command: incident.Command,
	}
}

// missingSlot tells by the checkpoint whether the slot was dropped or never created. If NATS was not read, it names both.
func (f *Facts) missingSlot() Finding {
	found := Finding{
		Kind:    SlotMissing,
		Level:   f.Slot.Level,
		Reasons: append(slices.Clone(f.Slot.Reasons), "unless this is before the first start, "+incident.SlotMissing.Advice()),
		Title:   "The slot does not exist",
		Why:     "That is normal before the first start. Later it means that the slot was dropped, and events may be missing",
		Hint:    (&slot.MissingSlotError{}).Hint(),
		Command: incident.Command,
	}

	switch {
	case f.HasCheckpoint:
		found.Title = "The slot does not exist any more, so events may be missing"
		found.Why = "It was dropped, or this is another server"
	case f.NoCheckpoint && f.Bridge == nil:
		found.Kind = NotStarted
		found.Title = "The bridge has not been started yet"
		found.Why = "Neither PostgreSQL nor NATS has a record of it. If it has run before, both have lost their data: see " + incident.Command
		found.Hint = ""
		found.Command = "tidegate run"
	}
	return found
}

// backlog judges polled tables. Parked rows count as unpublished there, so with them an age is only a warning.
func (f *Facts) backlog() []Finding {
	b := f.Backlog
	if b == nil || !b.Age.Known() {
		return nil
	}

	older := func(limit time.Duration) bool { return limit > 0 && b.Age.Duration() >= limit }
	mayBeParked := f.Bridge != nil && f.Bridge.Parked != 0

	var level slotmonitor.Level
	switch {
	case older(f.Config.Monitor.Critical.Age) && !mayBeParked:
		level = slotmonitor.Critical
	case older(f.Config.Monitor.Warn.Age):
		level = slotmonitor.Warn
	default:
		return nil
	}
	return []Finding{finding(Backlog, level, "the oldest unpublished row is "+b.Age.Span("")+" old", "", "")}
}

// noBridge returns the finding for a bridge that does not answer. It is only a warning, because the bridge may run on another machine. If the slot
// is being read, the kind is BridgeUnreachable.
func (f *Facts) noBridge() Finding {
	found := Finding{
		Kind: NoBridge, Level: slotmonitor.Warn, Reasons: []string{"no bridge answers: start one, or give its address with --bridge"},
		Title: "No bridge answers", Why: "Rows wait until one runs", Command: "tidegate run",
		Hint: "start the bridge with tidegate run; if it runs on another machine, give its address with --bridge",
	}
	if f.Slot == nil { // only a slot shows whether a bridge runs elsewhere
		return found
	}

	if f.Slot.Active {
		found.Kind = BridgeUnreachable
		found.Title = "A bridge is running, but its status cannot be read"
		found.Why = f.BridgeUnknown
		found.Hint = "give the address of its HTTP server (http.listen there) with --bridge HOST:9464"
		found.Command = ""
		return found
	}

	found.Title = "No bridge is running"
	found.Why = ""
	found.Hint = "start the bridge with tidegate run; if it has ended with exit code 4, 6 or 7, " + incident.Command + " shows why"
	return found
}

// bridge judges what the bridge reports of itself. It also reports StreamErrs, but only if a bridge answers.
func (f *Facts) bridge() (all []Finding) {
	b := f.Bridge
	if b == nil {
		return []Finding{f.noBridge()}
	}

	for _, err := range f.StreamErrs {
		unreadable := finding(StreamUnreadable, slotmonitor.Critical, "a stream cannot be read", err.Error(), runDoctor)
		unreadable.Hint = publish.Explain(err)
		all = append(all, unreadable)
	}

	for _, p := range b.Problems {
		all = append(all, f.explained(p))
	}
	if len(b.Problems) == 0 {
		all = append(all, f.readiness()...)
	}

	for _, p := range b.Degraded {
		if !hasOwnFinding(b, p) {
			all = append(all, restriction(p))
		}
	}

	if b.Parked > 0 {
		all = append(all, parked(b))
	}
	return all
}

// parkingMayLast is for how long rows may keep being parked while none is stored. One burst of bad rows is shorter.
const parkingMayLast = 2 * time.Minute

// parked judges parked rows. They are critical if they are the reason why events stand still.
func parked(b *slotmonitor.Bridge) Finding {
	level, text := slotmonitor.Warn, slotmonitor.ParkedText(b.Parked, b.Waiting)
	if b.OnlyParking.Duration() >= parkingMayLast && len(b.Problems) == 0 {
		level, text = slotmonitor.Critical, "rows keep being parked, and none is stored: "+text
	}
	return Finding{
		Kind: Parked, Level: level, Reasons: []string{text + ": tidegate parked list"}, Title: sentence(text), Command: "tidegate parked",
		Why: "A parked row cannot be published as it is, and later rows of its aggregate wait behind it",
	}
}

// readiness judges a bridge that reports no problem.
func (f *Facts) readiness() []Finding {
	b := f.Bridge
	switch {
	case !b.Ready:
		return []Finding{finding(Starting, slotmonitor.Warn, "the bridge is starting", b.NATSDown, "")}
	case b.NATSDown != "":
		down := finding(BridgeWithoutNATS, slotmonitor.Critical, "the bridge is not connected to NATS", b.NATSDown, "")
		down.Hint = restartNATS
		return []Finding{down}
	case f.ParkedUnknown != "":
		unknown := finding(Restriction, slotmonitor.Warn, "it is not known whether rows are parked or missing", f.ParkedUnknown, "")
		unknown.Hint = askActive
		return []Finding{unknown}
	}
	return nil
}

// hasOwnFinding reports whether a restriction of the bridge is judged from more exact facts.
func hasOwnFinding(b *slotmonitor.Bridge, p health.Problem) bool {
	switch p.What {
	case health.ProblemTables, health.ProblemUnsent:
		return true
	case health.ProblemParked:
		return b.Parked > 0
	}
	return false
}

// explained returns the finding for a problem of the bridge. It names the server that is the cause, if that is known.
func (f *Facts) explained(p health.Problem) Finding {
	found := problem(p)
	switch fault := postgresFault(f.Bridge, p); {
	case fault != "":
		return withPostgresFault(found, fault)
	case f.NoJetStream != nil && needsJetStream(f.Bridge, p):
		return f.withoutJetStream(found)
	case f.Bridge.NATSDown != "" && isFailedWrite(p): // a server with a full disk stays connected
		found.Kind, found.Hint = NotStored, restartNATS
	}
	return found
}

// unsent judges the rows that nothing will publish. It is critical if the slot has missed ordinary inserts.
func (f *Facts) unsent() (all []Finding) {
	for _, u := range f.Unsent {
		found := Finding{Kind: Unsent, Level: slotmonitor.Warn, Reasons: []string{u.String()}, Title: sentence(u.What), Why: sentence(u.Why), Command: u.Command}
		if u.Reason == rowstate.PassedOver {
			found.Level = slotmonitor.Critical
		}
		all = append(all, found)
	}
	return all
}

// tables judges tables that are not published, or whose copy does not go on.
func (f *Facts) tables() (all []Finding) {
	if f.TablesUnknown != "" {
		all = append(all, finding(Table, slotmonitor.Warn, "the state of the tables cannot be read", f.TablesUnknown, ""))
	}
	for _, t := range f.Tables {
		switch t.State {
		case changes.Suspended:
			all = append(all, finding(Table, slotmonitor.Critical, "changes of table "+t.Table+" are not published", t.Problem, runDoctor))
		case changes.Adding:
			all = append(all, finding(Table, slotmonitor.Warn, "table "+t.Table+" is not published yet", t.Problem, ""))
		case changes.Postponed, changes.Incomplete:
			all = append(all, finding(Table, slotmonitor.Warn, "the copy of table "+t.Table+" is "+t.State, t.Problem, ""))
		}
	}
	return all
}
