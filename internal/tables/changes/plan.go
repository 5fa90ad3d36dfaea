package changes

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// Reading is what the catalog says about the configured tables at one time. The slot is not told when a partitioned table is renamed,
// so its changes are published under the old name until the next Reading suspends it.
type Reading struct {
	Publication string
	Tables      map[string]Seen
	// Conflict is why the slot cannot decode with this publication together with its other ones, and how to fix that; "" if it can.
	Conflict string
	// Began and Ended are the end of the WAL before and after the catalog was read.
	Began, Ended decoder.LSN
	// Cached is set for servers before PostgreSQL 15, whose walsender decides only once whether a relation is a partition. If such a
	// walsender has decoded a change of a standalone table, it sends none of its changes after the table is attached as a partition.
	Cached bool
}

// Seen is what a Reading has found out about one table.
type Seen struct {
	// OID is that of the relation with the configured name, even if it cannot be published. It is 0 if there is none.
	OID       uint32
	Signature Signature
	// Problem says why the table cannot be published or is not in the publication, and how to fix that.
	Problem string
	// Settled is an LSN by which all transactions had ended that were open when the table was added to the publication. PostgreSQL may
	// leave out their changes of the table. While one is still open, Settled is 0 and Blocker describes it.
	Settled decoder.LSN
	Blocker string

	Parts map[uint32]SeenPart
	// Checked is the value for State.Checked.
	Checked uint64
	Enums   []Enum
	// Lacking is the result of Shape.LackingValue.
	Lacking string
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
// beyond all that was ever streamed. l is not changed. The result must be saved before the session streams with it: see Ledger.Ranges.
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

	publishable := make(map[uint32]bool, len(s.Tables))
	hasOpenRange := make(map[uint32]bool, len(s.Tables))
	for _, r := range next.Ranges {
		hasOpenRange[r.OID] = hasOpenRange[r.OID] || r.To == 0
	}

	for name, seen := range s.Tables {
		state := l.Tables[name]
		open := hasOpenRange[seen.OID]
		problem := cmp.Or(seen.Problem, state.lostValue(seen))
		if !open || state.Signature.Member != seen.Signature.Member {
			// admit may set next.Publication, also for a table that has another problem.
			notYet := next.admit(s, seen, confirmed)
			problem = cmp.Or(problem, notYet)
		}
		if s.Cached && problem == "" && state.attaches(seen) {
			state.adoptParts(seen)
			state.Attached = s.Ended
			state.Problem = AttachedPart
		}
		if confirmed < state.Attached {
			problem = cmp.Or(problem, pinned.TableAddedWhen+"the slot has passed the attachment of a partition")
		}

		if problem == "" {
			state.accept(seen, open)
			if !open {
				next.Ranges = append(next.Ranges, Range{OID: seen.OID, From: end})
			}
			publishable[seen.OID] = true
		}
		state.Problem = problem
		next.Tables[name] = state
	}

	for i, r := range next.Ranges {
		if r.To == 0 && !publishable[r.OID] {
			next.Ranges[i].To = end
		}
	}
	return next
}

// accept records the present definition of a table that can be published, and asks for a copy if it needs one. open tells whether the
// table has had an open Range until now. The signature is replaced last, because the steps before compare the old one with the new.
func (s *State) accept(seen Seen, open bool) {
	s.Wanted = s.whyCopy(seen.Signature, open)
	willBeCopied := s.Wanted != ""
	if willBeCopied {
		s.Labels = nil
	}
	canCompareParts := s.Signature.listsParts() && seen.Signature.listsParts()
	if willBeCopied || !canCompareParts {
		s.adoptParts(seen)
	}
	s.Signature = seen.Signature
}

// whyCopy returns why a table that can be published from now on must be copied, or "". s is its state in the last session, and is zero
// for a new table. Without a new reason, a copy that is still Wanted stays so. Next may just have set Problem, to force a copy.
func (s *State) whyCopy(now Signature, hadOpenRange bool) string {
	if s.Signature == (Signature{}) {
		return "the table was added"
	}
	if drift := s.Signature.Drift(now); drift != "" {
		return drift
	}
	if !hadOpenRange || s.Problem != "" {
		return "its changes were not published for a time"
	}
	return s.Wanted
}

// admit returns why the changes of a table in the publication cannot be streamed yet. If they can, it returns "", and sets
// l.Publication.
func (l *Ledger) admit(s Reading, seen Seen, confirmed decoder.LSN) (problem string) {
	switch publication := s.Publication; {
	case seen.Settled == 0:
		return pinned.TableAddedWhen + "the open transactions have ended: " + seen.Blocker
	case l.Publication == publication:
	// The slot decodes with this publication already.
	case s.Conflict != "":
		return s.Conflict
	case l.Publication != "" || l.Renumbered != 0 || confirmed < seen.Settled:
		return pinned.TableAddedWhen + "the slot has passed the creation of publication " + publication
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
			state.Wanted = cmp.Or(state.Wanted, "the saved position of its snapshot may have lost bytes that are not UTF-8")
			l.Tables[name] = state
		}
	}
}

// Rebase prepares the ledger for resuming after a loss. It asks for a copy of every table, and lowers its LSNs to those of the
// server, whose WAL may end earlier than before.
func (l *Ledger) Rebase(why string, timeline uint32, confirmed, end decoder.LSN) {
	l.Planned = event.Position{Timeline: timeline, Commit: end - 1}
	for name, state := range l.Tables {
		state.Wanted = why
		state.Copy = CopyState{}
		state.Attached = min(state.Attached, end)
		l.Tables[name] = state
	}
	for i, r := range l.Ranges {
		l.Ranges[i].From, l.Ranges[i].To = min(r.From, end), min(r.To, end)
	}
	l.Since = min(l.Since, confirmed)
	l.Renumbered = min(l.Renumbered, end)
}
