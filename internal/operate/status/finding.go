package status

import (
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Finding is one thing that is wrong with a source or its bridge. The command prints its Reasons, and the console the rest.
type Finding struct {
	Kind  Kind
	Level slotmonitor.Level
	// Reasons are complete lines. They may be missing if another finding says the same.
	Reasons []string

	Title, Why string
	Hint       string // what to do, if Command does not say it all
	Command    string // can be run as it is
}

// Kind is a kind of finding.
type Kind int

// The kinds of findings.
const (
	NATSDown Kind = iota
	PostgresDown
	CaptureFails
	GapOpen
	SlotLost
	SlotMissing
	SlotRetains
	Drift
	Backlog
	NoBridge
	BridgeUnreachable // something holds the slot
	Starting
	StreamUnreadable
	Problem
	Restriction
	Parked
	Unsent
	Table
)

// Summary is the worst level of all findings, and the reasons why it is not ok.
type Summary struct {
	Level   slotmonitor.Level    `json:"level"`
	Reasons []string             `json:"reasons,omitempty"`
	Unsent  []slotmonitor.Unsent `json:"unsent,omitempty"`

	// Facts is what the summary was judged from.
	Facts Facts `json:"-"`
}

// summarize judges the facts.
func (s *Summary) summarize() {
	s.Level, s.Unsent = slotmonitor.OK, s.Facts.Unsent
	for _, f := range Judge(&s.Facts) {
		if all := slotmonitor.Levels(); slices.Index(all, f.Level) > slices.Index(all, s.Level) {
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
