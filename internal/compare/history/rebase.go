package history

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Stream is the state in which a stream was found.
type Stream struct {
	Name string
	// Lost is the loss that was found, nil if the stream still has what the checkpoint expects.
	Lost *publish.LostError
	// Purged means that the loss is a purge.
	Purged  bool
	Missing bool
	Last    uint64
	// Before is a stream sequence. All events that the slot may send again are stored after it.
	Before      uint64
	Fingerprint publish.Fingerprint
}

// SetLostRange adds to the error for a missing stream what the stream held: the messages from the first that was seen up to newest.
func SetLostRange(lost *publish.LostError, seen publish.Fingerprint, newest uint64) {
	lost.From = max(1, seen.First)
	lost.To = newest
	lost.After = seen.FirstAt
}

// Finding is one disagreement between database, streams and checkpoint, and what is lost by accepting it.
type Finding struct {
	What string `json:"what"`
	Lost string `json:"lost"`
	// Purged means that a stream was purged.
	Purged bool `json:"-"`
}

// Plan is a checkpoint rebased onto the present state of database and streams.
type Plan struct {
	Source   string    `json:"source"`
	Findings []Finding `json:"findings"`
	// Events holds the stored events that the database does not have.
	Events []Event `json:"events"`
	From   string  `json:"continues_from"`

	Next *publish.Checkpoint `json:"-"`

	// beforeSlot is the last position that the slot does not send.
	beforeSlot event.Position
	// readAfter holds, by stream, the message after which the next session reads. A stream without an entry is read from before the slot's rows.
	readAfter map[string]publish.Mark
}

// Rebase reports what disagrees, and computes the checkpoint from which a bridge resumes: from the slot's position on, every row
// is published unless a stream shows that it is stored. events are those that the streams hold and the server lacks. parked names
// the parked rows that the server lacks. cp is nil if there is no checkpoint. now is the database's time. The caller sets WrittenAt.
func Rebase(source string, cp *publish.Checkpoint, s *Server, streams []Stream, events []Event, parked []string, now time.Time) *Plan {
	p := &Plan{Source: source, Findings: []Finding{}, Events: append([]Event{}, events...), From: s.Confirmed.String()}
	p.Next = &publish.Checkpoint{
		Source: source, Identity: s.Identity, Confirmable: s.Confirmed, AcceptedAt: now, CommittedBy: now,
		Streams: map[string]publish.Mark{}, Fingerprints: map[string]publish.Fingerprint{},
	}

	p.beforeSlot = lastBefore(s.History.At(s.Confirmed-1), s.Confirmed)
	p.readAfter = map[string]publish.Mark{}
	switch {
	case cp == nil:
		p.noCheckpoint(streams)
	case !Relate(cp, s).OfDatabase():
		p.otherDatabase(cp, s, streams)
	default:
		p.keep(cp)
		if s.Horizon(cp).XID != 0 {
			p.Next.Horizon = cp.Horizon
		}
		p.readAfter = cp.Streams
		p.sameDatabase(cp, s, streams)
	}

	if len(parked) > 0 {
		const shown = 20
		names := strings.Join(parked[:min(len(parked), shown)], ", ")
		if more := len(parked) - shown; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		rowsBelong := units.Count(len(parked), "parked row belongs to a transaction", "parked rows belong to transactions")
		lost := units.Agree(len(parked), "this parked row; it is discarded", "these parked rows; they are discarded")
		p.addFinding(lost, "%s that this server does not have: %s", rowsBelong, names)
		p.ignoreOrder(streams)
	}

	// sendAgain may clear readAfter, from which stream takes the marks, so it comes first.
	p.sendAgain(s, streams)
	for _, st := range streams {
		p.stream(st)
		if age := cp.MaxAge(st.Name); st.Missing && age > 0 { // for whichever process creates the stream again
			p.Next.Fingerprints[st.Name] = publish.Fingerprint{MaxAge: age}
		}
	}
	return p
}

// sendAgain moves the checkpoint back to the slot's position if a stream was lost, so that rows that the slot still sends are
// published again. The other streams already hold those rows, so their marks move back too: they are then read from before these
// rows.
func (p *Plan) sendAgain(s *Server, streams []Stream) {
	lost := slices.ContainsFunc(streams, func(st Stream) bool { return st.Lost != nil })
	if !lost || p.Next.Position.Compare(p.beforeSlot) <= 0 {
		return
	}
	for _, st := range streams {
		if st.Lost == nil {
			p.reportRemovals(st, s)
		}
	}
	p.backToSlot()
}

// reportRemovals adds a finding if a stream removes messages by itself: it cannot show whether rows that the slot sends again were
// stored.
func (p *Plan) reportRemovals(st Stream, s *Server) {
	if (st.Fingerprint.Consumed || st.Fingerprint.Limited) && st.Name != publish.ParkedStream {
		p.addFinding("nothing, but rows that the slot sends again are stored twice if the stream has removed their messages",
			"stream %s removes messages that were consumed or exceed its limits, so it does not show whether rows from %s on were stored", st.Name, s.Confirmed)
	}
}

// backToSlot moves the checkpoint and the marks back to the slot's position.
func (p *Plan) backToSlot() {
	p.BeginAtSlot()
	p.readAfter = nil
}

// BeginAtSlot sets the checkpoint's position to that of the slot, and returns its confirmed LSN. A session then skips exactly the
// transactions before it, even if a restart of the server sets the slot back.
func (p *Plan) BeginAtSlot() decoder.LSN {
	p.Next.Position = p.beforeSlot
	p.Next.Confirmable = p.beforeSlot.Commit + 1
	return p.Next.Confirmable
}

func (p *Plan) addFinding(lost, what string, args ...any) {
	p.Findings = append(p.Findings, Finding{What: fmt.Sprintf(what, args...), Lost: lost})
}

// keep copies what remains valid as long as the database is the same.
func (p *Plan) keep(cp *publish.Checkpoint) {
	n := p.Next
	n.Position = cp.Position
	n.CommittedAt = cp.CommittedAt
	n.Subjects = cp.Subjects
	n.Phase = cp.Phase
	n.IntactAt = cp.IntactAt
	n.Dismisses = cp.Dismisses
	n.Overlaps = cp.Overlaps
	n.InitialFrom = maps.Clone(cp.InitialFrom)
	n.ForeignUpTo = maps.Clone(cp.ForeignUpTo)
	n.Lost = maps.Clone(cp.Lost)
	n.Confirmable = max(cp.Confirmable, n.Confirmable)
}

func (p *Plan) noCheckpoint(streams []Stream) {
	p.addFinding("nothing, as far as the streams show: rows from the slot's position on are published unless a stream holds them. Rows whose messages a stream has removed are published again",
		"there is no checkpoint")
	if len(p.Events) > 0 {
		p.ignoreOrder(streams)
	}
}

// otherDatabase starts afresh at the slot, because positions of another system cannot be compared. Rows that the slot sends again
// are recognized by their ids: see Overlap.
func (p *Plan) otherDatabase(cp *publish.Checkpoint, s *Server, streams []Stream) {
	p.addFinding("rows committed before the slot's position that are not in the streams. Positions start over: they cannot be compared with those of stored events",
		"the checkpoint belongs to %s, this is %s", cp.Identity, s.Identity)
	p.ignoreOrder(streams)
	p.Next.Overlaps = true
	for _, st := range streams {
		p.readAfter[st.Name] = publish.Mark{Seq: st.Last}
		p.reportOverlap(st)
	}
}

// ignoreOrder makes every message that is stored now count for its own row only. Judged by positions of an abandoned history, rows
// would seem to be stored that are not.
func (p *Plan) ignoreOrder(streams []Stream) {
	p.Next.ForeignUpTo = map[string]uint64{}
	for _, st := range streams {
		if !st.Missing {
			p.Next.ForeignUpTo[st.Name] = st.Last
		}
	}
}

// sameDatabase adds the findings for a checkpoint of this database. keep must have filled p.Next. Apart from another slot, only the first
// disagreement is reported: a checkpoint outside the server's history, later events outside it, or a slot that is ahead.
func (p *Plan) sameDatabase(cp *publish.Checkpoint, s *Server, streams []Stream) {
	if Relate(cp, s) == OtherSlot {
		p.addFinding("", "the checkpoint belongs to %s, this is %s", cp.Identity, s.Identity)
	}
	diverged := s.Diverged(cp)
	switch {
	case diverged != nil:
		p.diverged(cp, s, diverged, streams)
	case p.newlyLacking(cp) > 0: // published after the checkpoint, which itself belongs to this history
		n := p.newlyLacking(cp)
		p.addFinding("published events that this server does not have: they stay in the streams, and consumers must handle them",
			"%s published after the checkpoint's position %s %s that this server does not have",
			units.Count(n, "event", "events"), cp.Position, units.Agree(n, "belongs to a transaction", "belong to transactions"))
		p.ignoreOrder(streams)
	case cp.Confirmable < s.Confirmed:
		p.addFinding("rows committed in that range that are not in the streams: the slot does not send them again",
			"the checkpoint ends at %s (%s), but the slot was confirmed up to %s", cp.Confirmable, when(cp.CommittedAt), s.Confirmed)
	}
}

// newlyLacking counts the events that the server does not have and that were not accepted earlier.
func (p *Plan) newlyLacking(cp *publish.Checkpoint) int {
	n := 0
	for _, e := range p.Events {
		if e.Seq > cp.ForeignUpTo[e.Stream] {
			n++
		}
	}
	return n
}

// diverged continues in the server's history. Rows that both histories share are stored or parked.
// If the server knows where the checkpoint's timeline has ended, the position moves back to there, and otherwise to the slot.
func (p *Plan) diverged(cp *publish.Checkpoint, s *Server, why *DivergedError, streams []Stream) {
	lost := units.Count(len(p.Events),
		"published event that this server does not have: it stays in its stream, and consumers must handle it",
		"published events that this server does not have: they stay in the streams, and consumers must handle them")
	p.addFinding(lost, "%s", why.Why)
	p.ignoreOrder(streams) // ids of lost rows may be used again
	end, known := s.History.Switch(cp.Position.Timeline)
	known = known && s.Fork == 0 // otherwise the histories have parted before the switch
	if known && s.Confirmed > end {
		p.addFinding("rows committed between the two: the slot does not send them, but they are in the outbox table",
			"a slot can send rows only from %s on, after this server's timeline switch at %s", s.Confirmed, end)
	}
	if known {
		p.Next.Position = lastBefore(cp.Position.Timeline, end)
		p.Next.Confirmable = s.Confirmed
		return
	}
	// The same position may stand for different rows in the two histories, so the checkpoint's position cannot be kept.
	p.backToSlot()
}

// lastBefore returns the last position before an LSN.
func lastBefore(timeline uint32, lsn decoder.LSN) event.Position {
	return event.Position{Timeline: timeline, Commit: lsn - 1, Index: math.MaxUint32}
}

// stream sets the mark of a stream: the old mark if it is still valid, otherwise one before every event that may be sent again.
// It also adds the finding for a loss. A missing stream gets no mark, and the sequences that p.Next has of it are removed.
func (p *Plan) stream(st Stream) {
	if st.Lost != nil {
		p.Findings = append(p.Findings, Finding{
			What: fmt.Sprintf("stream %s: %s", st.Name, st.Lost.Reason),
			Lost: fmt.Sprintf("messages at sequences %d to %d of stream %s. "+
				"The bridge publishes again only the newest of them, which the slot still holds", st.Lost.From, st.Lost.To, st.Name),
			Purged: st.Purged,
		})
	}
	if st.Missing { // a stream that is created again starts at sequence 1
		delete(p.Next.InitialFrom, st.Name)
		delete(p.Next.ForeignUpTo, st.Name)
		delete(p.Next.Lost, st.Name)
		return
	}
	if st.Lost != nil {
		p.recordLoss(st)
	}
	mark, known := p.readAfter[st.Name]
	if !known || st.Lost != nil {
		mark = publish.Mark{Seq: st.Before}
	}
	p.Next.Streams[st.Name] = mark
	p.Next.Fingerprints[st.Name] = st.Fingerprint
}

// recordLoss records the last sequence of a stream that has lost messages. Up to there, only a stored message proves that its row is
// stored: a later row of the aggregate does not, nor does a duplicate of a lost message.
func (p *Plan) recordLoss(st Stream) {
	n := p.Next
	if n.Lost == nil {
		n.Lost = map[string]uint64{}
	}
	n.Lost[st.Name] = st.Last
	if last, ok := n.ForeignUpTo[st.Name]; ok {
		n.ForeignUpTo[st.Name] = min(last, st.Last)
	}
	if from, ok := n.InitialFrom[st.Name]; ok {
		n.InitialFrom[st.Name] = publish.Mark{Seq: min(from.Seq, st.Last)}
	}
}

func when(t time.Time) string {
	if t.IsZero() {
		return "no row yet"
	}
	return t.UTC().Format(time.RFC3339)
}

// WithPosition adds to a *publish.LostError the outbox position up to which all rows were stored according to the checkpoint.
func WithPosition(err error, cp *publish.Checkpoint) error {
	if lost := (*publish.LostError)(nil); !errors.As(err, &lost) || cp.Position.IsZero() {
		return err
	}
	return fmt.Errorf("%w; according to the checkpoint, every row up to position %s (%s, committed %s) was stored",
		err, cp.Position, cp.Position.Commit, cp.CommittedAt.UTC().Format(time.RFC3339))
}
