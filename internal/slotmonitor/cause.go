package slotmonitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Cause is a reason why a slot retains WAL.
type Cause struct {
	Kind Kind `json:"kind"`
	// Text gives the details, in one line.
	Text string `json:"text"`
	// PID is that of a long transaction, or 0.
	PID int `json:"pid,omitempty"`
}

// Kind is the kind of a cause.
type Kind string

// The causes, roughly in the order in which they are checked: an earlier cause can explain the later ones.
const (
	CauseDrift       Kind = "drift"
	CauseNATSDown    Kind = "nats_down"
	CauseCommitWaits Kind = "commit_waits_for_standby"
	CauseBridgeDown  Kind = "bridge_down"
	CauseUnread      Kind = "not_read"
	CauseNoSession   Kind = "bridge_without_slot"
	CauseCreation    Kind = "slot_creation_waits"
	CauseSyncSlots   Kind = "waits_for_synchronized_standby_slots"
	CausePaused      Kind = "paused_by_budget"
	CauseSlow        Kind = "bridge_slow"
	CauseHuge        Kind = "huge_transaction"
	CausePrepared    Kind = "prepared_transaction"
	CauseTransaction Kind = "long_transaction"
	CauseOtherSlot   Kind = "another_slot"
)

// Facts is what causes are derived from.
type Facts struct {
	View *View
	// Slot is nil if the slot does not exist.
	Slot *Slot
	// Bridge is nil if no bridge answers.
	Bridge *Bridge
	// Report has the measured values. Its Level and Causes need not be set yet.
	Report *Report
	// Drift says why the publication leaves rows out. It is empty if it does not.
	Drift string
	// Mine means that the slot is that of the configured bridge.
	Mine bool
	// Once means that a command looks only briefly, so there is no earlier history.
	Once bool

	// Spilling means that decoding has recently written to disk.
	Spilling bool
	// ConfirmedUnchanged means that the confirmed LSN has not moved since the look before.
	ConfirmedUnchanged bool
	// Confirming means that the confirmed LSN has recently moved.
	Confirming bool
}

const (
	// normalLagBytes is how many bytes of WAL a reader that keeps up may be behind: one segment.
	normalLagBytes = 16 << 20
	// longOpen is how long a transaction may be open before it is reported.
	longOpen = 30 * time.Second
	// longCommit is how long a commit may take before it is reported as waiting.
	longCommit = 5 * time.Second
	// silentBridge is how long the pipeline may go without a report.
	silentBridge = 5 * time.Second
)

// Causes returns why the slot retains WAL, with the cause to fix first in front. It is empty if nothing unusual is found.
// Each function in its list returns a Cause, and whether that applies. With false, the Cause is ignored.
func Causes(f Facts) []Cause {
	found := []Cause{}
	for _, ask := range []func(Facts) (Cause, bool){
		drifted, natsDown, commitWaits, bridgeDown, noSession, creationWaits, waitsForSlots,
		paused, slow, hugeTransaction, preparedTransaction, longTransaction, anotherSlot,
	} {
		if c, ok := ask(f); ok {
			found = append(found, c)
		}
	}
	return found
}

// exists reports whether the slot exists and is not lost.
func (f Facts) exists() bool { return f.Slot != nil && !f.Slot.Lost() }

// isActive reports whether the slot exists and a walsender serves it.
func (f Facts) isActive() bool { return f.exists() && f.Slot.Holder != nil }

// isInactive reports whether the slot exists and no walsender serves it.
func (f Facts) isInactive() bool { return f.exists() && f.Slot.Holder == nil }

// bridgeAnswers reports whether the slot is the configured one, and its bridge is running.
func (f Facts) bridgeAnswers() bool { return f.Mine && f.Bridge != nil }

// isLagging reports whether more WAL is unconfirmed than a reader that keeps up leaves.
func (f Facts) isLagging() bool { return f.exists() && f.Report.Unconfirmed >= normalLagBytes }

// drifted finds a publication that leaves rows out. The bridge then stops, and confirms nothing.
func drifted(f Facts) (Cause, bool) {
	return Cause{Kind: CauseDrift, Text: "drift: " + f.Drift}, f.Drift != ""
}

func natsDown(f Facts) (Cause, bool) {
	if f.Bridge == nil {
		return Cause{}, false
	}
	why := f.Bridge.NATSDown
	if p, ok := f.Bridge.problem(health.ProblemNATS); ok && why == "" {
		why = p.Why
	}
	return Cause{Kind: CauseNATSDown, Text: "NATS down: " + why}, why != ""
}

// commitWaits finds a commit that waits for a synchronous standby. The bridge reports one if it needs the row to be visible;
// otherwise the waiting session shows it. Until the commit is done, PostgreSQL counts its transaction as running, and keeps the
// WAL from its start on.
func commitWaits(f Facts) (Cause, bool) {
	if f.Bridge != nil {
		if p, ok := f.Bridge.problem(health.ProblemLookup); ok && p.Cause == health.CauseCommitWaits {
			return Cause{Kind: CauseCommitWaits, Text: p.Why + f.standbys()}, true
		}
	}
	for _, c := range f.View.Waiting {
		if open := f.View.At.Sub(c.Since); open >= longCommit {
			return Cause{Kind: CauseCommitWaits, Text: fmt.Sprintf("the commit of pid %d has waited for a synchronous standby for %s", c.PID, units.Span(open)) + f.standbys()}, true
		}
	}
	return Cause{}, false
}

func (f Facts) standbys() string {
	if f.View.SynchronousStandbys == "" {
		return ""
	}
	return " (synchronous_standby_names = " + f.View.SynchronousStandbys + ")"
}

// bridgeDown finds a slot that is not being read. If a bridge answers for the configured slot, see noSession.
func bridgeDown(f Facts) (Cause, bool) {
	if !f.isInactive() || f.bridgeAnswers() {
		return Cause{}, false
	}
	text := "the slot is inactive"
	if f.Report.Inactive.Known() {
		text = "the slot has been inactive for " + units.Span(f.Report.Inactive.Duration())
	}
	if f.Mine {
		return Cause{Kind: CauseBridgeDown, Text: "bridge down: " + text}, true
	}
	return Cause{Kind: CauseUnread, Text: text}, true
}

// noSession finds a bridge that runs while no process reads its slot. If the bridge reports no problem with its session, the slot must have been
// inactive for longOpen.
func noSession(f Facts) (Cause, bool) {
	if !f.bridgeAnswers() || !f.isInactive() {
		return Cause{}, false
	}
	if p, ok := f.Bridge.problem(health.ProblemSession); ok {
		return Cause{Kind: CauseNoSession, Text: "the bridge does not read the slot: " + p.Why}, true
	}
	return Cause{Kind: CauseNoSession, Text: "the bridge is running but does not read the slot"}, f.Report.Inactive >= Number(longOpen.Seconds())
}

// creationWaits finds a slot that is still being created: it is active, and has no confirmed LSN.
func creationWaits(f Facts) (Cause, bool) {
	if !f.isActive() || f.Slot.Type != "logical" || f.Slot.Confirmed != 0 {
		return Cause{}, false
	}
	text := "slot creation is waiting for open transactions"
	if len(f.View.Open) > 0 {
		text += ": " + f.View.Open[0].describe(f.View.At)
	}
	return Cause{Kind: CauseCreation, Text: text}, true
}

// waitsForSlots finds a standby that delays the slot. PostgreSQL 17 sends changes through a failover slot only after the slots
// in synchronized_standby_slots have received them.
func waitsForSlots(f Facts) (Cause, bool) {
	if !f.isActive() || !f.Slot.Failover || len(f.View.WaitedSlots) == 0 {
		return Cause{}, false
	}
	setting := "synchronized_standby_slots = " + strings.Join(f.View.WaitedSlots, ", ")
	for _, name := range f.View.WaitedSlots {
		switch s := f.View.Slot(name); {
		case s == nil:
			return Cause{Kind: CauseSyncSlots, Text: setting + ": slot " + name + " does not exist"}, true
		case s.Lost():
			return Cause{Kind: CauseSyncSlots, Text: setting + ": slot " + name + " is lost"}, true
		case s.Holder == nil:
			return Cause{Kind: CauseSyncSlots, Text: setting + ": slot " + name + " is inactive"}, true
		}
	}
	return Cause{Kind: CauseSyncSlots, Text: setting + ": the standby is behind"}, f.Slot.SenderWait == "WaitForStandbyConfirmation"
}

// paused finds a full memory budget that no slow stage explains, or that is mostly filled by one aggregate.
func paused(f Facts) (Cause, bool) {
	b := f.Bridge
	if b == nil || !b.Paused || b.Role != "active" {
		return Cause{}, false
	}
	explainedByStage := b.hotAggregateText() == "" && b.Stage != ""
	if explainedByStage {
		return Cause{}, false
	}
	usage := fmt.Sprintf("%s %s of %s", units.Count(b.Rows, "row uses", "rows use"), units.Size(b.Bytes), units.Size(b.Budget))
	return Cause{Kind: CausePaused, Text: "reading is paused, the memory budget is full: " + usage + b.hotAggregateText()}, true
}

// hotAggregateText describes the aggregate that has at least half of all rows; "" if there is none.
func (b *Bridge) hotAggregateText() string {
	if b.HotRows < 2 || 2*b.HotRows < b.Rows {
		return ""
	}
	return fmt.Sprintf("; %d of them belong to one aggregate, whose messages are sent one at a time", b.HotRows)
}

// slow finds an active bridge that does not keep up. It reports the first of these: the pipeline is silent, a stage has a problem, or rows wait
// at a stage while the slot lags or reading is paused. It leaves out what natsDown and commitWaits report.
func slow(f Facts) (Cause, bool) {
	b := f.Bridge
	if b == nil || b.Role != "active" || b.NATSDown != "" {
		return Cause{}, false
	}

	if quiet := b.Silent.Duration(); quiet > silentBridge {
		return Cause{Kind: CauseSlow, Text: "the pipeline has not responded for " + units.Span(quiet)}, true
	}
	for _, what := range []string{health.ProblemPublish, health.ProblemConsumers, health.ProblemLookup, health.ProblemCheckpoint, health.ProblemParking, health.ProblemDrift} {
		if p, ok := b.problem(what); ok && p.Cause != health.CauseCommitWaits {
			return Cause{Kind: CauseSlow, Text: "bridge stopped at stage " + what + ": " + p.Why}, true
		}
	}

	rowsWaitInBridge := b.Stage != "" && b.Stage != StageDecode
	if !rowsWaitInBridge {
		return Cause{}, false
	}
	keepsUp := !f.isLagging() && !b.Paused
	if keepsUp {
		return Cause{}, false
	}

	text := fmt.Sprintf("bridge slow at stage %s: %s waiting, %s rows/s", b.Stage, units.Rows(b.Rows), b.Rate.Count())
	if b.Paused {
		text += fmt.Sprintf("; reading is paused, the memory budget of %s is full", units.Size(b.Budget))
	}
	return Cause{Kind: CauseSlow, Text: text}, true
}

// hugeTransaction finds a walsender that is decoding, or writing decoded changes to disk, but sends nothing.
func hugeTransaction(f Facts) (Cause, bool) {
	if !f.isActive() || f.Slot.Type != "logical" {
		return Cause{}, false
	}
	explainedByBridge := f.Bridge != nil && (f.Bridge.NATSDown != "" || f.Bridge.Paused)
	if explainedByBridge {
		return Cause{}, false
	}
	stalled := !f.Confirming && f.isLagging()
	working := f.Slot.SenderSeen && f.Slot.SenderWaitType != "Activity" && f.Slot.SenderWaitType != "Client"
	if !f.spillDelays(stalled, working) {
		return Cause{Kind: CauseHuge, Text: "decoding a huge transaction: the walsender is busy but sends nothing yet"}, stalled && working
	}
	text := "decoding a huge transaction: events can wait while PostgreSQL works through its spill files"
	size := f.Report.Spill.Text()
	if size != "" {
		text += ", " + size
	}
	return Cause{Kind: CauseHuge, Text: text}, true
}

// spillDelays reports whether the walsender is occupied with spill files. It reads them back after the commit, when hardly any WAL
// may be unconfirmed. stalled means that the slot lags and confirms nothing. working means that the walsender is seen to be neither idle nor
// waiting for its client. The best evidence decides: the wait event, then the size of the files, then the statistics.
func (f Facts) spillDelays(stalled, working bool) bool {
	files := f.Report.Spill.files()
	switch {
	case f.Slot.SenderWait == "ReorderBufferRead", f.Slot.SenderWait == "ReorderBufferWrite":
		return true
	case files.Known():
		return files > 0 && (stalled || working)
	case stalled:
		return f.Spilling
	}
	return f.Spilling && working && f.ConfirmedUnchanged
}

func preparedTransaction(f Facts) (Cause, bool) {
	return f.oldOpenTransaction(CausePrepared, func(o Open) bool { return o.Prepared != "" })
}

func longTransaction(f Facts) (Cause, bool) {
	return f.oldOpenTransaction(CauseTransaction, func(o Open) bool { return o.Prepared == "" })
}

// oldOpenTransaction returns the oldest transaction of a kind that has been open for at least longOpen.
// If there is none, transactionOfUnknownAge decides.
func (f Facts) oldOpenTransaction(kind Kind, is func(Open) bool) (Cause, bool) {
	if !f.exists() || f.Slot.Type == "physical" {
		return Cause{}, false
	}
	i := slices.IndexFunc(f.View.Open, func(o Open) bool { return is(o) && f.View.At.Sub(o.Since) >= longOpen })
	if i < 0 {
		return f.transactionOfUnknownAge(kind, is)
	}
	text := f.View.Open[i].describe(f.View.At)
	if kind == CauseTransaction {
		text = "long transaction: " + text
	}
	return Cause{Kind: kind, Text: text, PID: f.View.Open[i].PID}, true
}

// transactionOfUnknownAge returns the oldest transaction whose start the role may not see. A continuous watch uses the time at which it first
// saw the transaction. A single look cannot, and reports the transaction if the slot retains so much WAL that it may be the
// cause.
func (f Facts) transactionOfUnknownAge(kind Kind, is func(Open) bool) (Cause, bool) {
	i := slices.IndexFunc(f.View.Open, func(o Open) bool { return is(o) && o.Age == 0 })
	if i < 0 || !f.Once || !(f.Report.Retained >= normalLagBytes) { // Unlike <, this also holds if Retained is unknown.
		return Cause{}, false
	}
	return Cause{Kind: kind, Text: "open transaction: " + f.View.Open[i].String() + "; start time unknown"}, true
}

func (o Open) describe(now time.Time) string {
	b := o.Blocker
	b.Age = now.Sub(o.Since)
	return b.String()
}

// anotherSlot finds the slot that retains the most WAL, if that is at least normalLagBytes and twice as much as this one retains. If this one's
// size is unknown, the first condition is enough.
func anotherSlot(f Facts) (Cause, bool) {
	var worst *Slot
	for i := range f.View.Slots {
		s := &f.View.Slots[i]
		retainsWAL := s.Restart != 0 && !s.Lost()
		if retainsWAL && (worst == nil || s.Restart < worst.Restart) {
			worst = s
		}
	}
	if worst == nil || f.Slot == nil || worst.Name == f.Slot.Name {
		return Cause{}, false
	}
	held := f.View.Retained(worst)
	state := "inactive"
	if worst.Holder != nil {
		state = fmt.Sprintf("read by pid %d", worst.Holder.PID)
	}
	text := fmt.Sprintf("another slot retains more WAL: %s (%s) %s, %s", worst.Name, worst.Type, units.Size(held), state)
	comparableToOurs := held < 2*f.Report.Retained // This is false if Retained is unknown.
	return Cause{Kind: CauseOtherSlot, Text: text}, held >= normalLagBytes && !comparableToOurs
}

// names parses a list of identifiers as PostgreSQL settings contain it.
func names(list string) []string {
	var all []string
	for _, name := range strings.Split(list, ",") {
		name = strings.Trim(strings.TrimSpace(name), `"`)
		if name != "" {
			all = append(all, name)
		}
	}
	return all
}
