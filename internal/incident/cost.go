package incident

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Cost is something that a recovery cannot restore, or may deliver twice.
type Cost struct {
	Kind  string `json:"kind"`
	Table string `json:"table,omitempty"`
	// Rows is 0 if the rows cannot be counted.
	Rows int64  `json:"rows,omitempty"`
	What string `json:"what"`

	// frame is zero unless other tables can share the text: see Caveats.
	frame frame
}

func (p *Plan) lose(kind, table string, rows int64, format string, args ...any) {
	p.Lost = append(p.Lost, Cost{Kind: kind, Table: table, Rows: rows, What: fmt.Sprintf(format, args...)})
}

// loseOf adds a loss whose text names the table, or its rows, between before and after.
func (p *Plan) loseOf(kind, table string, rows int64, before, after string) {
	p.Lost = append(p.Lost, frame{before, after}.cost(kind, table, rows))
}

// repeatOf is loseOf for what may arrive twice.
func (p *Plan) repeatOf(kind, table string, rows int64, before, after string) {
	p.Twice = append(p.Twice, frame{before, after}.cost(kind, table, rows))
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

// isCheck reports whether a cost is only a precaution, with no sign of a loss.
func (p *Plan) isCheck(s *State, c Cost) bool {
	switch c.Kind {
	case "mirrors", "done_before", "excluded", "not_compared":
		return true
	case "not_examined":
		streamLost := slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Table == c.Table && s.mayHaveLost(o.Stream) })
		return !s.lostRecords() && !streamLost
	case "foreign_events":
		return c.Rows == 0
	case "deleted", "dropped":
		return !slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Table == c.Table && p.concerns(s, o.Stream) })
	}
	return false
}

// concerns reports whether an incident can have cost events of a stream that no recovery finds.
// It reads p.Happened. True is the cautious answer: it only adds a cost to the report.
func (p *Plan) concerns(s *State, stream string) bool {
	return slices.ContainsFunc(p.Happened, func(i Incident) bool {
		if i.Kind == StreamLost {
			return !s.isIntact(stream)
		}
		return !slices.Contains([]Kind{RowsUnsent, RowsUnproven, RowsDeleted, TableUnpublished}, i.Kind)
	})
}

// count adds what cannot be restored, and what may arrive twice. p.Happened and p.Steps must be set.
func (p *Plan) count(s *State) {
	if p.Blocked() && !s.Counted && s.Phase != FirstStart {
		p.lose("not_compared", "", 0, "no rows are compared yet, so more may be missing or arrive twice than this plan says. "+
			"Read the plan again after your steps")
	}

	for i := range s.Outboxes {
		o := &s.Outboxes[i]
		incident := p.concerns(s, o.Stream)
		switch {
		case o.Dropped:
			p.loseOf("dropped", o.Table, 0, "not compared, because of a drop: ", ". Missing events cannot be found or published; tidegate doctor says what to do")
		case incident && !o.Kept:
			p.loseOf("not_kept", o.Table, 0, "no published rows are kept in ", ", so the events that the incident has cost cannot be found or published")
		case incident:
			p.loseOf("deleted", o.Table, 0, "missing events whose rows were already deleted from ", ", if there are any; they cannot be counted")
		case o.DoneBefore > 0 && s.Counted && !s.stream(o.Stream).Trimmed:
			p.loseOf("deleted", o.Table, 0, "if NATS lost its data before the first start, the rows that were deleted from ", " are lost, and cannot be counted")
		}
		p.countLost(s, o)
		if o.LeftNeedsWAL && s.toPublish(o) > 0 {
			p.Lost = append(p.Lost, NoLeft(o.Table))
		}
		p.countTwice(s, o)
	}

	for _, t := range s.Tables {
		if p.concerns(s, t.Stream) || t.Problem != "" {
			p.loseOf("table_changes", t.Name, 0, "changes of ", " that the incident has cost are lost; the bridge takes a new snapshot")
		}
		p.sentAgain(s, t.Name, s.stream(t.Stream), false)
	}

	for _, st := range s.Streams {
		if st.Missing || st.Emptied {
			p.lose("mirrors", "", 0, "if stream %s was deleted or restored, delete its mirrors and create them again. A mirror waits at its old position, and skips "+
				"new events without reporting a lag. Check streams that have it among their sources too", st.Name)
		}
	}

	if n := s.ForeignEvents; n > 0 {
		p.lose("foreign_events", "", n, "%s of %s in the streams; tidegate accept --list lists %s before the recovery, and tidegate verify after it. "+
			"A new row with the id of such an event may count as published, so move the sequences past %s",
			units.Count(n, "event", "events"), units.Agree(n, "a transaction that the database has lost stays", "transactions that the database has lost stay"),
			them(n), units.Agree(n, "that id", "these ids"))
	}
	if s.diverges(BucketLost) {
		p.lose("parked", "", 0, "the records of parked and discarded rows are lost; such rows count as missing, or as not examined")
	}
}

// countLost adds what a recovery cannot restore of an outbox, or does not examine.
func (p *Plan) countLost(s *State, o *Outbox) {
	if s.OnlyGap && o.Kept {
		p.loseOf("not_compared", o.Table, 0, "not compared yet: the rows of ", " from before the gap. The last step compares them")
	}
	p.countNotExamined(s, o)

	if o.Extra > 0 && s.ForeignEvents == 0 {
		p.lose("foreign_events", o.Table, o.Extra, "stream %s holds %s without a row in %s; tidegate verify --list lists %s",
			o.Stream, units.Count(o.Extra, "message", "messages"), o.Table, them(o.Extra))
	} else if o.ReusesIDs && s.Slot == Missing && s.ForeignEvents == 0 { // a restore on the same timeline may have left no other trace
		p.loseOf("foreign_events", o.Table, 0, "if PostgreSQL was restored, new rows of ", " may have the ids of undone events, and then count as published. "+
			"tidegate replay --redeliver sends them")
	}

	if s.Dismiss && o.Doubtful > 0 {
		p.loseOf("dismissed", o.Table, o.Doubtful, "dismissed: ", " that may never have been published; --all can still publish "+them(o.Doubtful))
	}
	if s.Dismiss && o.Unproven > 0 {
		p.lose("dismissed", o.Table, o.Unproven, "dismissed: %s of %s without a message or a record; tidegate maintain may then delete %s",
			units.Count(o.Unproven, "old row", "old rows"), o.Table, them(o.Unproven))
	}
	if o.Unordered && s.toPublish(o) > 1 {
		p.loseOf("order", o.Table, 0, "no column defines the order of the rows of ", ", so they may be published out of commit order")
	}
}

// countNotExamined adds the rows of an outbox that the comparison has not judged. If their stream has lost messages, any of them may have had
// one, so each kind is counted, with the way to publish it.
func (p *Plan) countNotExamined(s *State, o *Outbox) {
	streamLost := s.mayHaveLost(o.Stream)
	if n := o.Older; n > 0 && s.Phase == FirstStart {
		p.loseOf("not_examined", o.Table, n, "not examined: ", fmt.Sprintf(", which slot.snapshot: skip may leave out. If the unfinished first start has "+
			"copied %[1]s, the stream may have lost %[1]s; after tidegate run, tidegate recover --yes --all publishes %[1]s", them(n)))
	} else if n > 0 {
		p.loseOf("not_examined", o.Table, n, "not examined: ", fmt.Sprintf(", whose %s the stream may have removed. %s; --all publishes %s",
			units.Agree(n, "message", "messages"), riskOfOlder(s, o), them(n)))
	}

	if n := o.DoneBefore; n > 0 && s.Counted && (streamLost || !s.stream(o.Stream).Trimmed) {
		ifOurs := "If that was no takeover, but a restart after NATS had lost its data"
		if streamLost {
			ifOurs = "If tidegate has published " + them(n) + ", and the stream has lost " + units.Agree(n, "its message", "their messages")
		}
		command := "tidegate verify --repair --from-id " + o.Table + ":ID"
		if o.Unordered {
			command += " --unordered"
		}
		p.lose("done_before", o.Table, n, "not examined: %s of %s that %s marked as done before the first start, at %s. "+
			"%s, %s publishes %s, from the row with that id on",
			units.Rows(n), o.Table, units.Agree(n, "was", "were"), o.TakenOver.UTC().Format(time.RFC3339), ifOurs, command, them(n))
	}

	if n := o.Excluded; n > 0 && streamLost {
		p.loseOf("excluded", o.Table, n, "not examined: ", fmt.Sprintf(" that outboxes[].only or outboxes[].published leaves out. "+
			"If tidegate published %[1]s before a change of a key or a value, undo that change; --all then publishes %[1]s", them(n)))
	}
}

// riskOfOlder says how likely it is that the rows which were not examined are lost.
func riskOfOlder(s *State, o *Outbox) string {
	n := o.Older
	risk := "No known incident concerns " + them(n)
	if s.mayHaveLost(o.Stream) {
		risk = "The incident may have cost " + units.Agree(n, "that message", "those messages") + " too"
	}
	if s.lostRecords() {
		risk = units.Agree(n, "It", "Some") + " may never have been published, because the records of that are lost"
	}
	if o.LossEvidence != "" {
		risk = units.Agree(n, "It seems", "Some seem") + " to be lost, because " + o.LossEvidence
	}

	if o.UnknownAge {
		risk = "Nothing shows " + units.Agree(n, "its", "their") + " age. " + risk
	}
	if st := s.stream(o.Stream); !st.removesMessages() && !st.FirstAt.IsZero() {
		risk += ". The stream began at " + st.FirstAt.UTC().Format(time.RFC3339) + "; if NATS lost its data then, " +
			units.Agree(n, "the row is", "they are") + " missing"
	}
	return risk
}

// countTwice adds the rows of an outbox that consumers may receive a second time. The rows that the recovery publishes get at most one entry from
// the switch, for the first reason that applies. The later entries may cover the same rows, so the numbers cannot be added up.
func (p *Plan) countTwice(s *State, o *Outbox) {
	st := s.stream(o.Stream)
	twice := func(kind string, rows int64, why string) {
		if rows > 0 {
			p.repeatOf(kind, o.Table, rows, "", fmt.Sprintf(", %s: %s", o.underID(), why))
		}
	}
	doubt := func(rows int64) string {
		return units.Agree(rows, "it may have been published, and its message removed since", "they may have been published, and their messages removed since")
	}
	dismissible := func(rows int64) string { return doubt(rows) + ". --dismiss leaves " + them(rows) + " out" }

	n := s.toPublish(o)
	switch {
	case st.Consumed:
		twice("consumed", n, "the stream removes consumed messages, so it cannot show "+units.Agree(n, "whether the row was", "which were")+" published")
	case st.lostMessages():
		twice("lost", n, "consumers may have read "+them(n)+" before the stream lost "+them(n))
	case s.lostRecords() || s.diverges(SlotAhead) || s.lacksRowsWithoutCause():
		twice("lost", n, "NATS may have lost "+units.Agree(n, "its message", "their messages")+" after consumers had read "+them(n))
	case s.All:
		twice("doubtful", n, doubt(n))
	case st.InDoubt && !s.Dismiss:
		twice("doubtful", n, dismissible(n))
	case !s.Dismiss:
		twice("doubtful", o.Doubtful, dismissible(o.Doubtful))
	}

	if n := o.OlderDoubtful; n > 0 {
		p.repeatOf("doubtful", o.Table, n, "up to ", fmt.Sprintf(", %s: %s older than the stream's first message, and may have been "+
			"published before. The last step publishes such a row if it has no message. --dismiss leaves it out, and its plan has the exact count",
			o.underID(), units.Agree(n, "it is", "they are")))
	}
	if n := min(o.Redated, s.toPublish(o)); n > 0 {
		p.repeatOf("redated", o.Table, n, "", " whose id the stream has with another created_at. "+
			"If that column was changed, so was the message id, and consumers cannot recognize the repeat")
	}

	// Polling sets marks itself, so they point to another relay only if no incident explains the missing messages.
	if o.Marked > 0 && (s.Slot != Polled || s.lacksRowsWithoutCause()) {
		p.repeatOf("other_relay", o.Table, o.Marked, "", fmt.Sprintf(" with the mark of a published row: another relay may have sent %s, "+
			"under %s of its own. --yes publishes %s, even with --dismiss",
			them(o.Marked), units.Agree(o.Marked, "a message id", "message ids"), them(o.Marked)))
	}
	if slices.Contains(s.Undecided, o.Table) && n > 0 {
		p.repeatOf("other_relay", o.Table, 0, "some marked rows of ", " may be another relay's, which has sent them under message ids of its own. "+
			"If all are, run tidegate accept --yes instead")
	}
	if s.GapOfLastMarks && !s.Dismiss && o.Doubtful > 0 {
		p.repeatOf("other_relay", o.Table, 0, "rows of ", " that an operator or another relay has marked, if NATS was not restored. --dismiss leaves them out")
	}
	p.sentAgain(s, o.Table, st, o.Kept)
	fillsGap := s.Gap != "" && s.Slot != Polled && o.Missing > 0
	if fillsGap && st.isOnlyTrimmed() {
		p.repeatOf("sent_again", o.Table, 0, "rows of ", " that were published although they are in the gap, if the stream no longer has their messages")
	}
	mayPollAgain := s.Slot == Polled && !o.Dropped && (o.Pending > 0 || !o.Kept)
	mayMissRepeats := st.removesMessages() || st.lostMessages() || s.diverges(BucketLost)
	if mayPollAgain && mayMissRepeats {
		p.repeatOf("sent_again", o.Table, 0, "if PostgreSQL was restored: rows of ", " that were published after its backup, and are pending again")
	}
}

// underID says whether consumers can recognize a repeated row.
func (o *Outbox) underID() string {
	switch {
	case o.OtherIDs:
		return "perhaps under a new message id, because the table's name, id or created_at has changed"
	case o.Redated > 0:
		return "perhaps under a new message id"
	case o.DatedIDs:
		return "under the same message id, unless created_at was added or changed since"
	}
	return "under the same message id"
}

// sentAgain adds the rows that the slot or a replay sends a second time, and that the stream cannot show to be stored. counted is true for an
// outbox that keeps its rows: what its stream has lost is among its missing rows, which countTwice reports.
func (p *Plan) sentAgain(s *State, table string, st Stream, counted bool) {
	resumesAtSlot := s.Slot == Free && len(s.Divergences) > 0
	mayHaveLost := st.lostMessages() || s.diverges(CheckpointLost) || s.diverges(SlotAhead)
	uncountedLoss := !counted && mayHaveLost
	resends := resumesAtSlot && (st.removesMessages() || uncountedLoss)
	replays := s.needsReplay() && !s.SlotIntact && counted && st.isOnlyTrimmed() // the rows after the checkpoint count as missing
	if resends || replays {
		which := "were published in the last seconds before the bridge ended"
		if s.diverges(OtherDatabase) {
			which = "were replicated into this database after its slot was created"
		}
		p.repeatOf("sent_again", table, 0, "rows of ", " that "+which+", if the stream no longer has their messages")
	}
}

// them returns the pronoun for n things, as the object of a sentence.
func them(n int64) string { return units.Agree(n, "it", "them") }
