package start

import (
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ErrPublishedBefore is the reason for refusing a start without slot and checkpoint, if a stream already holds events
// of the source. Publishing the rows in the outboxes could then store those events twice.
var ErrPublishedBefore = errors.New("it has published before")

// startState is the input of choose: the slot and the checkpoint as a start has found them, and the slot.* settings.
type startState struct {
	slotName   string
	slot       *slot.State
	checkpoint *publish.Checkpoint
	// mayCopy is set if an earlier attempt at the first start has already decided to copy the outboxes, for example
	// because they were empty. Rows that were inserted since then are copied too, without asking the operator to set
	// slot.snapshot.
	mayCopy bool
	// here identifies the slot, whether it exists or not. SystemID is empty if the role cannot read it.
	here publish.Identity
	// create is the value of slot.create.
	create bool
	// snapshot is the value of slot.snapshot.
	snapshot string
	// isReplay is set if an operator has asked for a replay. A replay creates a new slot in place of a lost or dropped
	// slot, and publishes the missing rows from the tables.
	isReplay bool
	// onLost is set if slot.on_lost is replay. The bridge then replaces a lost slot, and continues an unfinished
	// replay, without an operator. It does not replace a dropped slot.
	onLost bool
	// deletes is set if the application deletes the rows of some outbox. The events of those rows then exist only in
	// the slot's WAL, so a first start does not replace a lost slot by itself.
	deletes bool
	// lost says why PostgreSQL has invalidated the slot. It is nil if the slot is usable or does not exist.
	lost error
	// gap describes, for an error message, the rows that may be missing since the checkpoint. It is called only if the
	// slot was lost or dropped.
	gap func() string
	// rows counts the rows in the outboxes. It is called only if no checkpoint shows whether they were published.
	rows func() (total int64, perTable string, err error)
	// ordered returns an error if the rows of the outboxes cannot be read in order. It is called for the modes that
	// read those rows, before the slot is created: a slot that turns out to be unusable would only retain WAL.
	ordered func(pipeline.StartMode) error
	// tables checks the published tables before a first start. For example, it returns an error if one has rows, and
	// slot.snapshot does not say what to do with them. If the field is nil, nothing is checked.
	tables func() error
	// hasEvents is set if slot and checkpoint are missing, but a stream holds events of the source.
	hasEvents bool
}

// decide returns how to start, after checking that this mode is possible.
func (s startState) decide() (pipeline.StartMode, error) {
	next, err := s.choose()
	if err == nil && isFirst(next) && s.tables != nil {
		err = s.tables() // the published tables of tables[]
	}
	if err == nil && next.ReadsTables() { // this mode reads rows from the outbox tables
		err = s.ordered(next)
	}
	return next, err
}

// choose returns how to start. The usual cases are:
//
//   - Checkpoint and slot exist: resume.
//   - There is no checkpoint: this is a first start, and first decides about the existing rows.
//   - The checkpoint shows an interrupted initial copy: copy again. A usable slot is kept.
//   - The checkpoint exists, but the slot is lost or dropped: return an error, because events may be missing. The slot
//     is replaced only if a replay was asked for.
func (s startState) choose() (pipeline.StartMode, error) {
	cp := s.checkpoint
	if cp == nil {
		if s.isLost() {
			return 0, s.slotLost()
		}
		return s.beginAnew()
	}

	hasSlot := s.slot != nil
	wasStreaming := cp.Phase == ""
	copyIsOwed := cp.Phase == pipeline.PhaseInitial && s.snapshot != "skip"
	eventsAreLost := s.isLost() && s.deletes
	switch {
	case s.isForeign():
		return 0, history.OfAnother(cp, s.here)
	case copyIsOwed && !eventsAreLost:
		return pipeline.ModeCopy, nil
	case s.replaces():
		return pipeline.ModeReplay, nil
	case cp.Phase == pipeline.PhaseReplay:
		return 0, &replayingError{since: cp.WrittenAt}
	case s.isLost():
		return 0, s.slotLost()
	case wasStreaming && hasSlot:
		return pipeline.ModeResume, nil
	case wasStreaming:
		return 0, s.dropped()
	case hasSlot: // a first start was interrupted, and has nothing to copy
		return pipeline.ModeAdopt, nil
	}
	return s.beginAnew()
}

// beginAnew returns how to start a source that has no progress to continue from. It returns an error if the slot is
// missing and slot.create forbids creating it.
func (s startState) beginAnew() (pipeline.StartMode, error) {
	if s.slot == nil && !s.create {
		return 0, &exitcode.Error{Code: exitcode.SlotLost, Err: &slot.MissingSlotError{Slot: s.slotName}, Hint: fmt.Sprintf(
			"slot.create is false: create the publication, then run SELECT pg_create_logical_replication_slot('%s', '%s')", s.slotName, slot.Plugin)}
	}
	return s.first()
}

// isForeign reports whether the checkpoint belongs to another database or slot. choose asks this before it treats a
// missing slot as dropped. A copy of the database has no slot either, and an operator who followed the hint for a
// dropped slot would make the copy publish as if it were the original.
func (s startState) isForeign() bool {
	return history.Relate(s.checkpoint, &history.Server{Identity: s.here, NoSlot: s.slot == nil}).Foreign()
}

// first returns the mode of a first start, and so decides about the rows that are older than the slot. With
// slot.snapshot: skip, those rows are not published. With publish, they are copied, which needs a new slot. If the key
// is not set and the outboxes have rows, the start is refused, so that the operator chooses.
//
// If the slot is yet to be created, even empty outboxes are copied. For example, a transaction has inserted a row, but
// is still open, so the count is 0. The creation of the slot waits for that transaction. Its row is then older than the
// slot, and only the copy of the slot's snapshot publishes it.
func (s startState) first() (pipeline.StartMode, error) {
	begin := pipeline.ModeCreate
	if s.slot != nil {
		begin = pipeline.ModeAdopt
	}
	if s.snapshot == "skip" {
		return begin, nil
	}

	// Keep the decision of an earlier attempt, unless the streams hold events. The source may then have been published
	// by polling since that attempt, and a copy would repeat those events.
	if s.mayCopy && !s.hasEvents {
		return pipeline.ModeCopy, nil
	}

	total, perTable, err := s.rows()
	wiped := ""
	// A slot without a checkpoint may also mean that NATS has lost its data. PostgreSQL does not always show whether
	// the slot was read before, so the hints mention that possibility.
	if s.slot != nil && s.checkpoint == nil {
		wiped = ". " + wipedHint
	}
	switch {
	case err != nil:
		return 0, err
	case total == 0 && s.slot != nil:
		return pipeline.ModeAdopt, nil
	case total == 0:
		return pipeline.ModeCopy, nil
	case s.snapshot == "" && s.hasEvents:
		return 0, &exitcode.Error{
			Code: exitcode.Usage,
			Err:  fmt.Errorf("start source without slot and checkpoint: %w, and the outboxes already have rows (%s)", ErrPublishedBefore, perTable),
			Hint: "set slot.snapshot to skip, start the bridge, and run tidegate recover for the rows that the streams lack. " +
				"With slot.snapshot: publish, their events would be stored twice",
		}
	case s.snapshot == "":
		return 0, &exitcode.Error{
			Code: exitcode.Usage,
			Err:  fmt.Errorf("start source for the first time: the outboxes already have rows (%s)", perTable),
			Hint: "set slot.snapshot to publish (they are published first, marked Tidegate-Late: initial) or to skip (they are not published)" + wiped,
		}
	case s.slot != nil:
		return 0, &exitcode.Error{
			Code: exitcode.Usage,
			Err:  fmt.Errorf("publish rows older than slot %s (%s): the snapshot from its creation no longer exists", s.slotName, perTable),
			Hint: "let the bridge create a slot: set another slot.name, and drop this one if you have created it for this source; or set slot.snapshot: skip" + wiped,
		}
	}
	return pipeline.ModeCopy, nil
}

// dropped returns the error for a slot that was dropped. The error says which events may be missing.
func (s startState) dropped() error {
	cp := s.checkpoint
	return &exitcode.Error{
		Code: exitcode.SlotLost,
		Err:  fmt.Errorf("resume slot %s: it does not exist any more, but the checkpoint refers to it: %s", s.slotName, s.missingSince(cp)),
		Hint: incident.SlotMissing.Advice() + ". Find out who dropped it, or whether PostgreSQL was restored",
	}
}

func (s startState) isLost() bool { return s.lost != nil }

// replaces reports whether this start is a replay that creates the slot again. A lost slot or an unfinished replay
// needs an operator's request or slot.on_lost: replay. A dropped slot needs an operator's request.
func (s startState) replaces() bool {
	switch phase := s.checkpoint.Phase; {
	case phase == pipeline.PhaseReplay, phase == "" && s.isLost():
		return s.isReplay || s.onLost
	case phase == "":
		return s.isReplay && s.slot == nil
	}
	return false
}

// slotLost returns the error for a slot that PostgreSQL has invalidated. The error says which events may be missing, if
// the checkpoint shows that.
func (s startState) slotLost() error {
	lost := &slot.LostError{}
	errors.As(s.lost, &lost)
	// Without the checkpoint of a finished start, it is unknown from when on events may be missing.
	if s.checkpoint == nil || s.checkpoint.Phase != "" {
		return &exitcode.Error{Code: exitcode.SlotLost, Err: s.lost, Hint: lost.Hint()}
	}
	return &exitcode.Error{
		Code: exitcode.SlotLost, Err: fmt.Errorf("%w: %s", s.lost, s.missingSince(s.checkpoint)),
		Hint: lost.Hint(),
	}
}

// missingSince describes which events may be missing.
func (s startState) missingSince(cp *publish.Checkpoint) string {
	text := fmt.Sprintf("events committed after %s (%s, position %s) may be missing",
		cp.Confirmable, cp.CommittedAt.UTC().Format(time.RFC3339), cp.Position)
	if rows := s.gap(); rows != "" {
		text += "; " + rows
	}
	return text
}

// replayingError reports an unfinished replay, which only another replay may continue. since is when it last wrote its
// checkpoint.
type replayingError struct{ since time.Time }

func (e *replayingError) Error() string {
	return fmt.Sprintf("a replay of this source is unfinished, last active at %s; if it is no longer running, tidegate recover --yes continues it",
		e.since.UTC().Format(time.RFC3339))
}
