package changes

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
)

// Reading is what the catalog says about the configured tables at one time.
type Reading struct {
	Publication string
	Tables      map[string]Seen
	// Conflict is why the slot cannot decode with this publication together with its other ones, and how to fix that; "" if it can.
	Conflict     string
	Began, Ended decoder.LSN // the end of the WAL before and after the catalog was read
	// Cached is set for servers before PostgreSQL 15, whose walsender decides only once whether a relation is a partition. If such a
	// walsender has decoded a change of a standalone table, it sends none of its changes after the table is attached as a partition.
	Cached bool
}

// Seen is what a Reading has found out about one table.
type Seen struct {
	OID       uint32 // of the relation with the configured name, even if it cannot be published; 0 if there is none
	Signature Signature
	Problem   string // why it cannot be published or is not in the publication, and how to fix that
	// Settled is an LSN by which all transactions had ended that were open when the table was added to the publication. PostgreSQL may
	// leave out their changes of the table. While one is still open, Settled is 0 and Blocker describes it.
	Settled decoder.LSN
	Blocker string

	Parts   map[uint32]SeenPart
	Checked uint64 // see State
	Enums   []Enum
	Lacking string // see Shape.LackingValue
}

// NewLedger returns the ledger for a slot that was created after the reading. wanted returns State.Wanted of a table.
func NewLedger(s Reading, wanted func(table string) string) Ledger {
	l := Ledger{Publication: s.Publication, Tables: map[string]State{}}
	for name, seen := range s.Tables {
		if seen.Problem == "" {
			state := State{Signature: seen.Signature, Wanted: wanted(name)}
			state.adoptParts(seen)
			l.Tables[name] = state
			l.Ranges = append(l.Ranges, Range{OID: seen.OID})
		}
	}
	return l
}

// Next returns the ledger for a new session. It opens a Range for each table that can be published from now on, closes those of
// tables that no longer can, and sets Wanted where a table needs a copy. confirmed is the slot's confirmed LSN, and end is an LSN
// beyond all that was ever streamed.
func (l *Ledger) Next(s Reading, confirmed, end decoder.LSN) Ledger {
	next := *l
	next.Tables = make(map[string]State, len(s.Tables))
	next.Ranges = slices.DeleteFunc(slices.Clone(l.Ranges), func(r Range) bool { return r.To != 0 && r.To <= confirmed })
	if len(next.Ranges) == 0 {
		next.Publication, next.Since = "", 0
	}
	if next.Renumbered <= confirmed {
		next.Renumbered = 0
	}
	live, opened := make(map[uint32]bool, len(s.Tables)), make(map[uint32]bool, len(s.Tables))
	for _, r := range next.Ranges {
		opened[r.OID] = opened[r.OID] || r.To == 0
	}
	for name, seen := range s.Tables {
		state, known := l.Tables[name]
		open := opened[seen.OID]
		problem := cmp.Or(seen.Problem, state.lostValue(seen))
		if !open || state.Signature.Member != seen.Signature.Member {
			problem = cmp.Or(problem, next.admit(s, seen, confirmed))
		}
		if s.Cached && problem == "" && state.attaches(seen) {
			state.adoptParts(seen)
			state.Attached, state.Problem = s.Ended, AttachedPart
		}
		if confirmed < state.Attached {
			problem = cmp.Or(problem, addedWhen+"the slot has passed the attachment of a partition")
		}
		if problem == "" {
			switch drift := state.Signature.Drift(seen.Signature); {
			case !known || state.Signature == Signature{}:
				state.Wanted = "the table was added"
			case drift != "" || !open || state.Problem != "":
				state.Wanted = cmp.Or(drift, "its changes were not published for a time")
			}
			if state.Wanted != "" {
				state.Labels = nil
			}
			if state.Wanted != "" || state.Signature.Shape == "" || seen.Signature.Shape == "" {
				state.adoptParts(seen)
			}
			if !open {
				next.Ranges = append(next.Ranges, Range{OID: seen.OID, From: end})
			}
			state.Signature, live[seen.OID] = seen.Signature, true
		}
		state.Problem = problem
		next.Tables[name] = state
	}
	for i, r := range next.Ranges {
		if r.To == 0 && !live[r.OID] {
			next.Ranges[i].To = end
		}
	}
	return next
}

// admit returns why the changes of a table in the publication cannot be streamed yet. If they can, it returns "", and sets
// l.Publication.
func (l *Ledger) admit(s Reading, seen Seen, confirmed decoder.LSN) (problem string) {
	switch publication := s.Publication; {
	case seen.Settled == 0:
		return addedWhen + "the open transactions have ended: " + seen.Blocker
	case l.Publication == publication:
	case s.Conflict != "":
		return s.Conflict
	case l.Publication != "" || l.Renumbered != 0 || confirmed < seen.Settled:
		return addedWhen + "the slot has passed the creation of publication " + publication
	default:
		l.Publication, l.Since = publication, confirmed
	}
	return ""
}

// RepeatDamagedCopies asks for a copy of each table whose stored keys may have lost bytes that are not UTF-8, as they did with earlier
// releases. A copy that continued from such a key would skip rows.
func (l *Ledger) RepeatDamagedCopies() {
	for name, state := range l.Tables {
		c := &state.Copy
		keys := slices.Concat(c.Queued, c.KeyRun.Keys, [][]string{c.Run.After, c.Run.Upto, c.KeyRun.After, c.KeyRun.Upto})
		if slices.ContainsFunc(slices.Concat(keys...), exactjson.MayBeDamaged) {
			state.Wanted = cmp.Or(state.Wanted, "the saved position of its copy may have lost bytes that are not UTF-8")
			l.Tables[name] = state
		}
	}
}

// Rebase prepares the ledger for resuming after a loss. It asks for a copy of every table, and lowers its LSNs to those of the
// server, whose WAL may end earlier than before.
func (l *Ledger) Rebase(why string, timeline uint32, confirmed, end decoder.LSN) {
	l.Planned = event.Position{Timeline: timeline, Commit: end - 1}
	for name, state := range l.Tables {
		state.Wanted, state.Copy, state.Attached = why, CopyState{}, min(state.Attached, end)
		l.Tables[name] = state
	}
	for i, r := range l.Ranges {
		l.Ranges[i].From, l.Ranges[i].To = min(r.From, end), min(r.To, end)
	}
	l.Since, l.Renumbered = min(l.Since, confirmed), min(l.Renumbered, end)
}
