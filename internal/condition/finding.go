package condition

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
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
	Tab        string    // the tab of the console that does what Command does, if there is one

	// table is set if other tables can have the same finding. ofMany is then the format of the title that they share.
	table, ofMany string
	// subject tells it from others of its kind, if its title does not, or has numbers that change.
	subject string
	// holder is empty unless a transaction retains its WAL. A change is worth a message, although the finding goes on.
	holder    string
	condition *Condition
	// chatTitle and chatStep replace those of a finding that needs its Why. That may quote an error, so no alert has it.
	chatTitle, chatStep string
	// symptom means that its step is that of its cause.
	symptom bool
	// grave raises it above its Level, if its severity Varies.
	grave bool
	// forecast means that what makes it grave may be only a burst of WAL.
	forecast bool
	full     bool // NATS has no room. Several problems can say so.
	// natsFault is set if the title names it. Several problems can have the same.
	natsFault natsfault.Fault
	// namesServer means that the finding says what is wrong with a server. That may explain a missing slot, or a backlog.
	namesServer bool
}

// runDoctor names the statement or setting for what it finds.
const runDoctor = "tidegate doctor"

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

// IsGrave reports whether the console and the monitor treat the finding as critical.
func (f *Finding) IsGrave() bool {
	if f.condition.Severity == Varies {
		return f.Level.Bad() || f.grave
	}
	return f.condition.Severity == Critical
}

// Part returns the part that the finding concerns.
func (f *Finding) Part() Part { return f.condition.Part }

// key stays the same from look to look, while the finding lasts.
func (f *Finding) key() string { return string(f.Kind) + ": " + cmp.Or(f.subject, f.Title) }

// finding returns a finding whose title is its reason.
func finding(kind Kind, level slotmonitor.Level, reason, why, command string) Finding {
	return Finding{Kind: kind, Level: level, Reasons: []string{reason}, Title: units.Capital(reason), Why: why, Command: command}
}

// warning returns a finding of the row that looks for it. It leaves the exit code of tidegate status as it is.
func warning(subject, reason, hint string) Finding {
	return Finding{Level: slotmonitor.Warn, Reasons: []string{reason}, Title: units.Capital(reason), Hint: hint, subject: subject}
}
