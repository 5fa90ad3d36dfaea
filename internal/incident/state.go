package incident

import (
	"slices"
	"time"
)

// State is what was observed in PostgreSQL and NATS.
type State struct {
	Slot     Slot
	SlotName string
	// SlotWhy says why the slot is lost, and how to prevent that.
	SlotWhy string
	// SlotLeftIn names the database that has the source's slot, if this one has taken its former name. Slot is then Missing.
	SlotLeftIn string
	// Recreated means that the source's tables, or its database, were dropped and created again, as by a reset in development.
	Recreated bool
	Phase     Phase
	// SlotBehind means that the slot of an interrupted replay is behind the checkpoint, so that it cannot be kept.
	SlotBehind bool
	// SlotIntact means that the interrupted replay follows a loss in NATS, and that the slot has missed no row.
	SlotIntact bool
	// OneWalsender means that the server has no second walsender for the source, with which the slot could be read ahead.
	OneWalsender bool
	// Unused means that neither PostgreSQL nor NATS has a trace of the source.
	Unused bool
	// Rival says why another process may be publishing the source, or replaying it. It is empty if there is no sign of one.
	Rival string
	// Divergences are the ways in which database, streams and checkpoint disagree. A bridge does not start until they are accepted.
	Divergences []Incident
	// ForeignEvents is the number of events that the streams hold and the database lacks.
	ForeignEvents int64
	// Publication is the statement that makes the publication yield every row again, if it does not.
	Publication Statement
	// Grants are the statements that let the role read the outboxes.
	Grants []string
	// Gap describes the gap that is open; it is empty if there is none.
	Gap      string
	Streams  []Stream
	Outboxes []Outbox
	Tables   []Table
	// Counted means that the outboxes were compared with their streams.
	Counted bool
	// OnlyGap means that this comparison has left out the rows from before the gap.
	OnlyGap bool
	// GapOfReplay means that the open gap is that of a replay which has compared nothing else.
	GapOfReplay bool
	// GapOfAlteration means that the open gap is that of an altered publication.
	GapOfAlteration bool
	// GapOfLastMarks means that only marked rows without a message have opened the gap.
	GapOfLastMarks bool
	// Undecided names the polled outboxes whose marks may be another relay's, because NATS has no trace of them.
	Undecided []string
	// Dismiss is the operator's choice not to publish doubtful rows.
	Dismiss bool
	// All is the operator's choice to publish every row that the streams lack, whatever its age.
	All bool
}

// Slot is the state of the replication slot.
type Slot int

// The states of a slot.
const (
	Polled  Slot = iota // the source polls, and has no slot
	Free                // usable, and no bridge holds it
	Held                // a bridge is running
	Missing             // it does not exist
	Lost                // the server has removed WAL that it needs
	Stuck               // it cannot pass some WAL: the server fails to decode that, or the publication did not exist then
)

// Phase is how far the checkpoint has come.
type Phase int

// The phases of a checkpoint. Without a checkpoint of this database, the phase is Streaming.
const (
	Streaming  Phase = iota
	FirstStart       // the first start is unfinished
	Replaying        // a replay is unfinished
)

// Statement is SQL that has to be run.
type Statement struct {
	SQL, Why string
	// Allowed means that the bridge may run it.
	Allowed bool
	// Overwrites means that it replaces settings on which another reader may rely.
	Overwrites bool
}

// Stream is a configured stream that outboxes or tables are published to.
type Stream struct {
	Name     string
	Subjects []string
	Missing  bool
	// Create means that the configuration lets the bridge create it.
	Create bool
	// Emptied means that the stream has lost messages, which consumers may have read before.
	Emptied bool
	// InDoubt means that the open gap lists this stream as one that may have lost messages, even if the time is not known.
	InDoubt bool
	// Consumed means that the stream removes consumed messages, so it cannot show what was published.
	Consumed bool
	// Trimmed means that it has removed older messages.
	Trimmed bool
	// FirstAt is when its first message was stored; zero if it has none.
	FirstAt time.Time
}

// lostMessages reports whether an incident has cost the stream messages.
func (st Stream) lostMessages() bool { return st.Emptied || st.Missing }

// removesMessages reports whether the stream drops messages in normal operation.
func (st Stream) removesMessages() bool { return st.Consumed || st.Trimmed }

// isOnlyTrimmed reports whether the stream lacks its oldest messages, and no others.
func (st Stream) isOnlyTrimmed() bool { return st.Trimmed && !st.Consumed && !st.Emptied }

// Table is a table whose changes are published.
type Table struct {
	Name, Stream string
	// Problem says why its changes are not published, if the bridge cannot fix that itself. Fix is the advice for it, or else SQL the statement.
	Problem, Fix, SQL string
}

// Outbox is an outbox, and the result of its comparison with its stream.
type Outbox struct {
	Table, Stream string
	// Kept means that published rows stay in the table.
	Kept bool
	// Dropped means that the table is gone. Kept is then false.
	Dropped bool
	// Unordered means that no column defines the order of its rows.
	Unordered bool
	// ReusesIDs means that after a restore, a new row can get the message id of an undone one.
	ReusesIDs bool
	// OtherIDs means that rows may have been published under other message ids than they have now.
	OtherIDs bool
	// DatedIDs means that a change of created_at changes its message ids.
	DatedIDs bool
	// LeftNeedsWAL means that a row which is read from the table may send no left message.
	LeftNeedsWAL bool

	// Missing counts the rows that the stream lacks and should have.
	Missing int64
	// Marked counts those of them that the table shows as published.
	Marked int64
	// Doubtful counts the rows that it lacks, and that may have been published before.
	Doubtful int64
	// Redated counts the missing and doubtful rows whose id is in the stream with another created_at.
	Redated int64
	// OlderDoubtful is how many more rows may be doubtful at most, if only the gap was compared.
	OlderDoubtful int64
	// Older counts the rows that were not examined, because the stream cannot show whether they were published.
	Older int64
	// UnknownAge means that nothing shows the age of those rows. LossEvidence says why some of them seem to be lost, if there is evidence.
	UnknownAge   bool
	LossEvidence string
	// Pending counts the rows that polling has not marked.
	Pending int64
	// Unsent counts the rows without a message that the slot has not sent. They are among the missing and the doubtful ones.
	Unsent int64
	// Unproven counts the rows without a message that are older than the record of what was published.
	Unproven int64
	// Deleted counts the rows that were deleted before they were published, and DeletedText describes them.
	Deleted     int
	DeletedText string
	// Extra counts the messages without a row.
	Extra int64
	// DoneBefore counts the rows that were marked as done before the first start, which was at TakenOver. Unless State.Counted is set, that
	// start is still to come.
	DoneBefore int64
	TakenOver  time.Time
	// Excluded counts the rows that outboxes[].only or outboxes[].published leaves out now.
	Excluded int64
	// Settles means that rows which count as unsent or unproven were found in the stream. A repair records that.
	Settles bool
}

// CanCount reports whether a comparison of the outboxes is possible and tells something. While no bridge runs, the rows that a healthy
// slot still holds would seem to be missing. So with a free slot, only a known incident leads to a comparison. With a held slot it waits for the
// bridge, which has to be stopped if there is something to accept.
func (s *State) CanCount() bool {
	notBegun := s.Unused || s.Phase == FirstStart
	waitsForPerson := s.Rival != "" || len(s.Grants) > 0
	switch {
	case notBegun || waitsForPerson:
		return false
	case s.Slot == Free:
		return len(happened(s)) > 0
	case s.Slot == Held:
		return !s.needsAccept()
	}
	return true
}

// GapFirst reports whether the gap of a lost slot may be published before the older rows are compared. If not, whyNot is a clause that can follow
// "because". It is "" if the question does not arise: the slot has missed no row, or no outbox keeps its rows.
func (s *State) GapFirst() (may bool, whyNot string) {
	switch {
	case !s.needsReplay() || s.SlotIntact || !s.keepsRows():
		return false, ""
	case s.needsAccept():
		return false, "more than the slot is affected"
	case s.Gap != "" && !s.GapOfReplay:
		return false, "an earlier gap is open"
	case s.All || s.Dismiss:
		return false, "--all and --dismiss concern rows of any age"
	}
	return true, ""
}

// IsOnlyStopped reports whether no bridge runs, and nothing else is known to be wrong.
func (s *State) IsOnlyStopped() bool {
	mayCompare := !s.Unused && s.Rival == "" && len(s.Grants) == 0
	return mayCompare && s.Slot == Free && s.Phase == Streaming && len(happened(s)) == 0
}

// lostRecords reports whether NATS has lost records of what was published or parked.
func (s *State) lostRecords() bool { return s.diverges(CheckpointLost) || s.diverges(BucketLost) }

// lacksRowsWithoutCause reports whether rows are missing although no incident is known.
func (s *State) lacksRowsWithoutCause() bool {
	all := happened(s)
	return len(all) == 1 && all[0].Kind == RowsMissing
}

func (s *State) diverges(k Kind) bool {
	return slices.ContainsFunc(s.Divergences, func(i Incident) bool { return i.Kind == k })
}

// stream returns the zero Stream for an unknown name.
func (s *State) stream(name string) Stream {
	if i := slices.IndexFunc(s.Streams, func(st Stream) bool { return st.Name == name }); i >= 0 {
		return s.Streams[i]
	}
	return Stream{}
}

// isIntact reports whether the checkpoint and the comparison both show that a stream has kept its messages. Polling has no checkpoint.
func (s *State) isIntact(name string) bool {
	examined := s.Slot != Polled && s.Counted && s.stream(name).Name != ""
	lacksRows := slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Stream == name && o.Missing+o.Doubtful > 0 })
	return examined && !s.mayHaveLost(name) && !lacksRows
}

// mayHaveLost reports whether an incident or the open gap says that a stream has lost messages, or may have.
func (s *State) mayHaveLost(name string) bool {
	// Emptied is not set for a loss whose time is unknown, but each such divergence names its stream.
	named := slices.ContainsFunc(s.Divergences, func(i Incident) bool { return i.Stream == name })
	st := s.stream(name)
	return named || st.lostMessages() || st.InDoubt
}

func (s *State) needsAccept() bool {
	return len(s.Divergences) > 0 || s.Publication.SQL != "" || slices.ContainsFunc(s.Streams, func(st Stream) bool { return st.Missing })
}

// needsReplay reports whether no bridge can go on until a replay has ended.
func (s *State) needsReplay() bool {
	unusable := s.Slot == Missing || s.Slot == Lost || s.Slot == Stuck
	replayWasInterrupted := s.Slot == Free && s.Phase == Replaying
	return unusable || replayWasInterrupted
}

// LostRowsGoFirst reports whether a recovery begins a replay on the present slot. It does so if only NATS has lost something, because
// the missing rows are then older than those of the slot. After other incidents, such as an altered publication, they can be newer.
func (s *State) LostRowsGoFirst() bool {
	isOther := func(i Incident) bool {
		return !slices.Contains([]Kind{StreamLost, BucketLost, CheckpointLost, SlotAhead}, i.Kind)
	}
	onlyNATS := len(s.Divergences) > 0 && !slices.ContainsFunc(s.Divergences, isOther)
	wasAltered := s.Publication.SQL != "" || s.GapOfAlteration
	canReplay := s.Slot == Free && s.Phase == Streaming && s.keepsRows() && !s.OneWalsender
	return onlyNATS && !wasAltered && canReplay
}

// keepsSlot reports whether the recovery has a replay, which goes on with the present slot.
func (s *State) keepsSlot() bool {
	return s.LostRowsGoFirst() || (s.needsReplay() && s.Slot == Free && !s.SlotBehind)
}

func (s *State) keepsRows() bool {
	return slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Kept })
}

// toPublish returns the number of an outbox's rows that a recovery publishes.
func (s *State) toPublish(o *Outbox) int64 {
	if s.Dismiss {
		return o.Missing
	}
	return o.Missing + o.Doubtful
}
