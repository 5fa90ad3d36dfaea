package status

import (
	"cmp"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// Finding is one thing that is wrong with a source or its bridge. Reasons go into the JSON of the command. A person reads the rest.
type Finding struct {
	Kind  Kind
	Level slotmonitor.Level
	// Reasons are complete lines. They may be missing if another finding says the same.
	Reasons []string

	Title, Why string
	Since      time.Time // zero if unknown
	Hint       string    // what to do, if Command does not say it all
	Command    string    // can be run as it is

	full bool // NATS has no room. Several problems can say so.
	// namesServer means that the finding says what is wrong with a server. That may explain a missing slot, or a backlog.
	namesServer bool
}

// Next returns the one step to take, or "".
func (f *Finding) Next() string {
	switch {
	case f.Kind == NoBridge || f.Kind == BridgeUnreachable:
		return f.Hint
	case f.Kind == PostgresDown:
		return f.Hint + "; " + f.Command + " checks both"
	case f.Command == incident.Command:
		return f.Command + " shows what is missing, and how to restore it"
	}
	return cmp.Or(f.Command, f.Hint)
}

// IsGrave reports whether a process that keeps watching, such as the console or the monitor, treats the finding as critical. Unlike a
// command, it was told where the bridge is, and cannot work without PostgreSQL. With an open gap, consumers lack events.
func (f *Finding) IsGrave() bool {
	return f.Level.Bad() || slices.Contains([]Kind{NoBridge, PostgresDown, Locked, Drift, GapOpen, SlotMissing}, f.Kind)
}

// ByUrgency returns the findings that a person should read, the worst first. Those that only follow from another are left out.
func ByUrgency(f *Facts) []Finding {
	all := Judge(f)
	all = dropEffect(all, BridgeWithoutNATS, NotStored)
	all = dropEffect(all, NotStarted, NoBridge)
	all = slices.CompactFunc(all, saysTheSame)
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(urgency(b), urgency(a)) })

	for i := range all {
		all[i].Why = screen.Cause(all[i].Why)
	}
	return all
}

// dropEffect removes the findings of kind effect, if there is one of kind cause.
func dropEffect(all []Finding, cause, effect Kind) []Finding {
	if !slices.ContainsFunc(all, func(found Finding) bool { return found.Kind == cause }) {
		return all
	}
	return slices.DeleteFunc(all, func(found Finding) bool { return found.Kind == effect })
}

// saysTheSame reports whether two findings name the same fault of NATS.
func saysTheSame(a, b Finding) bool {
	bothFull := a.full && b.full
	bothNoJetStream := a.Kind == NoJetStream && b.Kind == NoJetStream
	return bothFull || bothNoJetStream
}

// urgency ranks a finding by its level. Within a level, one that explains others ranks higher.
func urgency(found Finding) int {
	rank := 2 * slices.Index(slotmonitor.Levels(), found.Level)
	explainsOthers := found.Kind == GapOpen || found.Kind == NoBridge || found.namesServer
	if explainsOthers {
		rank++
	}
	return rank
}

// Healthy says what the bridge does if there is no finding. f.Bridge is then not nil, because its absence is a finding.
func Healthy(f *Facts) string {
	if f.Bridge.Role == string(health.RoleStandby) {
		return "This bridge stands by, and another one publishes"
	}
	return "Events are being published"
}

// TableState returns the state of a table for a person. The state that a bridge has saved holds only while one reads the slot.
func (f *Facts) TableState(t changes.Status) string {
	if t.State == changes.Suspended || t.State == changes.Adding { // the table is not published in any case
		return t.State
	}

	switch r := f.Slot; {
	case r != nil && r.Level == slotmonitor.Lost:
		return "stopped, because the slot is lost"
	case r != nil && !r.Active:
		return "stopped, because no bridge reads the slot"
	case f.Bridge != nil && len(f.Bridge.Problems) > 0:
		return "stopped, because the bridge cannot publish"
	case f.PostgresErr != nil:
		return "not known, because PostgreSQL cannot be read"
	}
	return t.State
}

// Kind is a kind of finding.
type Kind int

// The kinds of findings.
const (
	NATSDown Kind = iota
	PostgresDown
	Locked // a lock keeps this process from reading an outbox
	CaptureFails
	GapOpen
	SlotLost
	SlotUndecodable
	SlotMissing
	NotStarted // neither the slot nor a checkpoint exists
	SlotRetains
	Drift
	Backlog
	NoBridge
	BridgeUnreachable // something holds the slot
	Starting
	StreamUnreadable
	BridgeWithoutNATS
	NoJetStream
	NotStored // NATS does not store what the bridge sends
	Problem
	Restriction
	RowsWait // a restriction that keeps rows from being published
	Parked
	Unsent
	Table
)

// Summary is the worst level of all findings, and the reasons why it is not ok.
type Summary struct {
	Level   slotmonitor.Level    `json:"level"`
	Reasons []string             `json:"reasons,omitempty"`
	Unsent  []slotmonitor.Unsent `json:"unsent,omitempty"`
	Skipped []slotmonitor.Unsent `json:"skipped,omitempty"` // by a recent first start; they are no finding
	// Uncounted has a sentence for each outbox whose part of Unsent is unknown or out of date.
	Uncounted []string `json:"uncounted,omitempty"`
	// LeftOut lists the outboxes whose filter leaves rows out. It does not affect Level.
	LeftOut []LeftOut `json:"left_out,omitempty"`
	// Verified is the evidence of continuous verification. Its absence is no finding.
	Verified []records.Verification `json:"verified,omitempty"`
	// Consumers is what an active bridge last saw of them. It does not affect Level.
	Consumers *consumers.Digest `json:"consumers,omitempty"`
	// ParkedUnknown says why the bridge's numbers of parked rows mean nothing.
	ParkedUnknown string `json:"parked_unknown,omitempty"`

	// Facts is what the summary was judged from.
	Facts Facts `json:"-"`

	copying bool // the checkpoint is that of an initial copy or a replay
}

// summarize judges the facts.
func (s *Summary) summarize() {
	s.Unsent = s.Facts.Unsent
	s.ParkedUnknown = s.Facts.ParkedUnknown

	levels := slotmonitor.Levels()
	s.Level = slotmonitor.OK
	for _, f := range Judge(&s.Facts) {
		if slices.Index(levels, f.Level) > slices.Index(levels, s.Level) {
			s.Level = f.Level
		}
		s.Reasons = append(s.Reasons, f.Reasons...)
	}
}

// sentence returns a text that begins with a capital letter.
func sentence(text string) string {
	first, n := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[n:]
}

// finding returns a finding whose title is its reason.
func finding(kind Kind, level slotmonitor.Level, reason, why, command string) Finding {
	return Finding{Kind: kind, Level: level, Reasons: []string{reason}, Title: sentence(reason), Why: why, Command: command}
}
