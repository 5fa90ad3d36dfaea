package incident

import (
	"fmt"
	"slices"
	"time"
)

// Cost is something that a recovery cannot restore, or may deliver twice.
type Cost struct {
	Kind  string `json:"kind"`
	Table string `json:"table,omitempty"`
	// Rows is 0 if the rows cannot be counted.
	Rows int64  `json:"rows,omitempty"`
	What string `json:"what"`
}

func (p *Plan) lose(kind, table string, rows int64, format string, args ...any) {
	p.Lost = append(p.Lost, Cost{kind, table, rows, fmt.Sprintf(format, args...)})
}

// Losses divides Lost into what an incident can have cost, and what the operator should check although nothing points to a loss.
func (p *Plan) Losses(s *State) (losses, checks []Cost) {
	for _, c := range p.Lost {
		if p.isCheck(s, c) {
			checks = append(checks, c)
		} else {
			losses = append(losses, c)
		}
	}
	return losses, checks
}

func (p *Plan) isCheck(s *State, c Cost) bool {
	switch c.Kind {
	case "mirrors", "done_before", "not_compared":
		return true
	case "not_examined":
		return !s.lostRecords()
	case "foreign_events":
		return c.Rows == 0
	case "deleted":
		return !slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Table == c.Table && p.concerns(s, o.Stream) })
	}
	return false
}

// concerns reports whether an incident can have cost events of a stream that no recovery finds.
func (p *Plan) concerns(s *State, stream string) bool {
	return slices.ContainsFunc(p.Happened, func(i Incident) bool {
		if i.Kind == StreamLost {
			return !s.isIntact(stream)
		}
		return !slices.Contains([]Kind{RowsUnsent, RowsUnproven, RowsDeleted, TableUnpublished}, i.Kind)
	})
}

// count adds what cannot be restored, and what may arrive twice.
func (p *Plan) count(s *State) {
	for i := range s.Outboxes {
		o := &s.Outboxes[i]
		incident := p.concerns(s, o.Stream)
		switch {
		case incident && !o.Kept:
			p.lose("not_kept", o.Table, 0, "%s keeps no published rows, so its events that the incident has cost cannot be found or published", o.Table)
		case incident:
			p.lose("deleted", o.Table, 0, "missing events whose rows were already deleted from %s, if there are any; they cannot be counted", o.Table)
		case o.DoneBefore > 0 && !s.stream(o.Stream).Trimmed:
			p.lose("deleted", o.Table, 0, "if NATS lost its data before the first start, the rows that were deleted from %s are lost, and cannot be counted", o.Table)
		}
		p.countLost(s, o)
		p.countTwice(s, o)
	}
	for _, t := range s.Tables {
		if p.concerns(s, t.Stream) || t.Problem != "" {
			p.lose("table_changes", t.Name, 0, "changes of %s that the incident has cost are lost; the bridge copies its present rows", t.Name)
		}
		p.sentAgain(s, t.Name, s.stream(t.Stream), false)
	}
	for _, st := range s.Streams {
		if st.Missing || st.Emptied {
			p.lose("mirrors", "", 0, "if stream %s was deleted or restored, delete its mirrors and create them again. A mirror waits at its old position, and skips "+
				"new events without reporting a lag. Check streams that have it among their sources too", st.Name)
		}
	}
	if s.ForeignEvents > 0 {
		p.lose("foreign_events", "", s.ForeignEvents, "%s of transactions that the database has lost stay in the streams; tidegate accept --list lists them. "+
			"A new row with the id of such an event may count as published, so move the sequences past these ids", plural(s.ForeignEvents, "event"))
	}
	if s.diverges(BucketLost) {
		p.lose("parked", "", 0, "the records of parked and discarded rows are lost; such rows count as missing, or as not examined")
	}
}

// countLost adds what a recovery cannot restore of an outbox, or does not examine.
func (p *Plan) countLost(s *State, o *Outbox) {
	st := s.stream(o.Stream)
	if s.OnlyGap && o.Kept {
		p.lose("not_compared", o.Table, 0, "not compared yet: the rows of %s from before the gap. The last step compares them", o.Table)
	}
	if o.Older > 0 {
		risk := "No known incident concerns them"
		if s.lostRecords() {
			risk = "Some may never have been published, because the records of that are lost"
		}
		if o.Suspect != "" {
			risk = "Some seem to be lost, because " + o.Suspect
		}
		if o.UnknownAge {
			risk = "Nothing shows their age. " + risk
		}
		if !st.Trimmed && !st.Consumed && !st.FirstAt.IsZero() {
			risk += ". The stream began at " + st.FirstAt.UTC().Format(time.RFC3339) + "; if NATS lost its data then, they are missing"
		}
		p.lose("not_examined", o.Table, o.Older, "not examined: %s of %s, whose messages the stream may have removed. %s; --all publishes them",
			plural(o.Older, "row"), o.Table, risk)
	}
	if o.DoneBefore > 0 && !st.Trimmed {
		p.lose("done_before", o.Table, o.DoneBefore, "not examined: %s of %s that were marked as done before the first start, at %s. If that was no takeover, "+
			"but a restart after NATS had lost its data, tidegate verify --repair --from-id %[2]s:ID publishes them, from the row with that id on",
			plural(o.DoneBefore, "row"), o.Table, o.TakenOver.UTC().Format(time.RFC3339))
	}
	if o.Extra > 0 && s.ForeignEvents == 0 {
		p.lose("foreign_events", o.Table, o.Extra, "stream %s holds %s without a row in %s; tidegate verify --list lists them", o.Stream, plural(o.Extra, "message"), o.Table)
	} else if o.ReusesIDs && s.Slot == Missing && s.ForeignEvents == 0 { // a restore on the same timeline may have left no other trace
		p.lose("foreign_events", o.Table, 0, "if PostgreSQL was restored, new rows of %s may have the ids of undone events, and then count as published. "+
			"tidegate replay --redeliver sends them", o.Table)
	}
	if s.Dismiss && o.Doubtful > 0 {
		p.lose("dismissed", o.Table, o.Doubtful, "dismissed: %s of %s that may never have been published", plural(o.Doubtful, "row"), o.Table)
	}
	if s.Dismiss && o.Unproven > 0 {
		p.lose("dismissed", o.Table, o.Unproven, "dismissed: %s of %s without a message or a record; tidegate maintain may then delete them", plural(o.Unproven, "old row"), o.Table)
	}
	if o.Unordered && s.toPublish(o) > 1 {
		p.lose("order", o.Table, 0, "no column defines the order of the rows of %s, so they may be published out of commit order", o.Table)
	}
}

// countTwice adds the rows of an outbox that consumers may receive a second time.
func (p *Plan) countTwice(s *State, o *Outbox) {
	st := s.stream(o.Stream)
	twice := func(kind string, rows int64, why string) {
		if rows > 0 {
			p.Twice = append(p.Twice, Cost{kind, o.Table, rows, fmt.Sprintf("%s of %s, %s: %s", plural(rows, "row"), o.Table, o.underID(), why)})
		}
	}
	switch {
	case st.Consumed:
		twice("consumed", s.toPublish(o), "the stream removes consumed messages, so it cannot show which were published")
	case st.lostMessages():
		twice("lost", s.toPublish(o), "consumers may have read them before the stream lost them")
	case s.lostRecords() || s.diverges(SlotAhead) || s.lacksRowsWithoutCause():
		twice("lost", s.toPublish(o), "NATS may have lost their messages after consumers had read them")
	case s.All:
		twice("doubtful", s.toPublish(o), "they may have been published, and their messages removed since")
	case st.InDoubt && !s.Dismiss:
		twice("doubtful", s.toPublish(o), "they may have been published, and their messages removed since. --dismiss leaves them out")
	case !s.Dismiss:
		twice("doubtful", o.Doubtful, "they may have been published, and their messages removed since. --dismiss leaves them out")
	}
	// Polling sets marks itself, so they point to another relay only if no incident explains the missing messages.
	if o.Marked > 0 && (s.Slot != Polled || s.lacksRowsWithoutCause()) {
		p.Twice = append(p.Twice, Cost{"other_relay", o.Table, o.Marked, fmt.Sprintf("%s of %s with the mark of a published row: another relay may have sent them, "+
			"under message ids of its own. --yes publishes them, even with --dismiss", plural(o.Marked, "row"), o.Table)})
	}
	p.sentAgain(s, o.Table, st, o.Kept)
	fillsGap := s.Gap != "" && s.Slot != Polled && o.Missing > 0
	if fillsGap && st.isOnlyTrimmed() {
		p.Twice = append(p.Twice, Cost{"sent_again", o.Table, 0, "rows of " + o.Table + " that were published although they are in the gap, if the stream no longer has their messages"})
	}
	mayPollAgain := s.Slot == Polled && (o.Pending > 0 || !o.Kept)
	mayMissRepeats := st.removesMessages() || st.lostMessages() || s.diverges(BucketLost)
	if mayPollAgain && mayMissRepeats {
		p.Twice = append(p.Twice, Cost{"sent_again", o.Table, 0, "if PostgreSQL was restored: rows of " + o.Table + " that were published after its backup, and are pending again"})
	}
}

// underID says whether consumers can recognize a repeated row.
func (o *Outbox) underID() string {
	switch {
	case o.OtherIDs:
		return "perhaps under a new message id, because the table's name, id or created_at has changed"
	case o.UnknownIDs:
		return "under the same message id, unless created_at was added or changed since"
	}
	return "under the same message id"
}

// sentAgain adds the rows that the slot or a replay sends a second time, and that the stream cannot show to be stored. counted means that those of a
// lost stream are among the missing rows.
func (p *Plan) sentAgain(s *State, table string, st Stream, counted bool) {
	resumesAtSlot := s.Slot == Free && len(s.Divergences) > 0
	mayHaveLost := st.lostMessages() || s.diverges(CheckpointLost) || s.diverges(SlotAhead)
	uncountedLoss := !counted && mayHaveLost
	resends := resumesAtSlot && (st.removesMessages() || uncountedLoss)
	replays := s.needsSlot() && counted && st.isOnlyTrimmed() // the rows after the checkpoint count as missing
	if resends || replays {
		which := "were published in the last seconds before the bridge ended"
		if s.diverges(OtherDatabase) {
			which = "were replicated into this database after its slot was created"
		}
		p.Twice = append(p.Twice, Cost{"sent_again", table, 0, fmt.Sprintf("rows of %s that %s, if the stream no longer has their messages", table, which)})
	}
}

func plural(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
