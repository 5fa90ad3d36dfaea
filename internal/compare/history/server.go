// Package history compares the three records of what was published: the database with its slot, the streams, and the checkpoint.
// It reports where they disagree, and rebases the checkpoint onto their present state.
package history

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Server describes the database, as read from a replication connection and the slot.
type Server struct {
	Identity publish.Identity
	Timeline uint32
	WALEnd   decoder.LSN
	// Confirmed is the slot's confirmed_flush_lsn.
	Confirmed decoder.LSN
	History   slot.History
	// NoSlot means that the slot does not exist.
	NoSlot bool
	// Fork is the LSN from which the server has written WAL a second time; 0 unless FindFork has found that.
	Fork decoder.LSN
}

// Lacks returns why the server's history cannot contain a transaction at p, or "" if it can.
func (s *Server) Lacks(p event.Position) string {
	switch {
	case p.IsZero():
		return ""
	case p.Timeline > s.Timeline:
		return fmt.Sprintf("the server is on timeline %d, but events of timeline %d were published", s.Timeline, p.Timeline)
	case p.Timeline == s.Timeline && p.Commit >= s.WALEnd:
		return fmt.Sprintf("the server's WAL ends at %s, but events up to %s were published", s.WALEnd, p.Commit)
	case s.Fork != 0 && p.Commit >= s.Fork:
		return fmt.Sprintf("the server's transactions from %s on are younger than the events up to %s: its data files were restored", s.Fork, p.Commit)
	case p.Timeline == s.Timeline:
		return ""
	}
	end, known := s.History.Switch(p.Timeline)
	switch {
	case !known:
		return fmt.Sprintf("timeline %d, on which the last event was published, is not in the history of timeline %d", p.Timeline, s.Timeline)
	case p.Commit >= end:
		return fmt.Sprintf("timeline %d ended at %s, but events up to %s were published from it: this server does not have those after %s",
			p.Timeline, end, p.Commit, end)
	}
	return ""
}

// DivergedError reports that events were published which the database does not have.
type DivergedError struct {
	Source string
	// W is the checkpoint's position.
	W   event.Position
	Why string
	// Events are those events, as the streams hold them. nil means that they were not read.
	Events []Event
}

func (e *DivergedError) Error() string {
	var text strings.Builder
	fmt.Fprintf(&text, "compare checkpoint of source %q (position %s): %s", e.Source, e.W, e.Why)
	if e.Events == nil {
		return text.String()
	}
	fmt.Fprintf(&text, "; the streams hold %s", units.Count(len(e.Events), "event that this server does not have", "events that this server does not have"))
	for i, ev := range e.Events[:min(len(e.Events), shown)] {
		text.WriteString([]string{": ", ", "}[min(i, 1)])
		fmt.Fprintf(&text, "%s at sequence %d of %s", ev.MsgID, ev.Seq, ev.Stream)
	}
	if len(e.Events) > shown {
		text.WriteString(", …")
	}
	return text.String()
}

// Hint returns what to do about these events.
func (e *DivergedError) Hint() string {
	return incident.HistoryDiverged.Advice() + ". Was a standby promoted without the last transactions, or a backup restored? " +
		"Consumers must handle published events that the database does not have: tidegate accept --list lists them all"
}

// shown is how many events an error message names.
const shown = 20

// Diverged returns an error if the server's history cannot contain the checkpoint's position, otherwise nil.
func (s *Server) Diverged(cp *publish.Checkpoint) *DivergedError {
	if why := s.Lacks(cp.Position); why != "" {
		return &DivergedError{Source: cp.Source, W: cp.Position, Why: why}
	}
	return nil
}
