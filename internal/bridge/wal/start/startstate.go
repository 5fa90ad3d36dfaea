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

// ErrPublishedBefore is the cause of a refused first start whose existing rows may have their events in a stream already.
var ErrPublishedBefore = errors.New("it has published before")

// startState is what a start has found, and the settings that decide how to start.
type startState struct {
	slotName   string
	slot       *slot.State
	checkpoint *publish.Checkpoint
	// mayCopy is set if an earlier attempt at the first start has decided to copy the outboxes. Rows that came since need no new decision.
	mayCopy bool
	// here identifies the slot, whether it exists or not. SystemID is empty if the role cannot read it.
	here publish.Identity
	// create is the value of slot.create.
	create bool
	// snapshot is the value of slot.snapshot.
	snapshot string
	// isReplay is set if an operator has asked for a replay, which replaces a slot that was lost or dropped.
	isReplay bool
	// onLost is set if slot.on_lost is replay, which replaces a lost slot and continues an unfinished replay.
	onLost bool
	// deletes is set if the application deletes the rows of an outbox, so that only the slot still has their events.
	deletes bool
	// lost says why the slot is lost. It is nil if it is not.
	lost error
	// gap describes the rows that may be missing since the checkpoint. It is called only if there is a gap.
	gap func() string
	// rows counts the rows in the outboxes. It is called only if no checkpoint shows whether they were published.
	rows func() (total int64, perTable string, err error)
	// ordered returns an error if the tables cannot be read in order. It is called before a slot is created for a mode that reads
	// them: a slot that cannot be used afterwards would retain WAL.
	ordered func(pipeline.StartMode) error
	// tables returns an error if the published tables do not allow a first start. It may be nil.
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
	if err == nil && next.ReadsTables() { // it reads the outboxes
		err = s.ordered(next)
	}
	return next, err
}

// choose returns how to start. It replaces a lost or dropped slot only on request, because events may be missing. A first start
// publishes existing rows only if slot.snapshot is publish.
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
	onlySlotHasEvents := hasSlot && s.deletes
	switch {
	case s.isForeign():
		return 0, history.OfAnother(cp, s.here)
	case copyIsOwed && !onlySlotHasEvents:
		return pipeline.ModeCopy, nil
	case s.replaces():
		return pipeline.ModeReplay, nil
	case cp.Phase == pipeline.PhaseReplay:
		return 0, &replayingError{since: cp.WrittenAt}
	case s.isLost():
		return 0, s.slotLost()
	case copyIsOwed:
		return s.keepSlot()
	case wasStreaming && hasSlot:
		return pipeline.ModeResume, nil
	case wasStreaming:
		return 0, s.dropped()
	case hasSlot: // a first start was interrupted, and has nothing to copy
		return pipeline.ModeAdopt, nil
	}
	return s.beginAnew()
}

// beginAnew returns how to start a source that has no progress to continue from.
func (s startState) beginAnew() (pipeline.StartMode, error) {
	if s.slot == nil && !s.create {
		return 0, &exitcode.Error{Code: exitcode.SlotLost, Err: &slot.MissingSlotError{Slot: s.slotName}, Hint: fmt.Sprintf(
			"slot.create is false: create the publication, then run SELECT pg_create_logical_replication_slot('%s', '%s')", s.slotName, slot.Plugin)}
	}
	return s.first()
}

// isForeign reports whether the checkpoint belongs to another database or slot. It is checked before a missing slot counts as
// dropped, because the hint for a dropped slot would make a copy of the database publish as its original.
func (s startState) isForeign() bool {
	return history.Relate(s.checkpoint, &history.Server{Identity: s.here, NoSlot: s.slot == nil}).Foreign()
}

// first decides about rows that are older than the slot. If the slot is yet to be created, empty outboxes prove
// nothing: its creation waits for open transactions, and the rows that these commit are older than the slot too. So
// its snapshot is read, unless slot.snapshot is skip.
func (s startState) first() (pipeline.StartMode, error) {
	begin := pipeline.ModeCreate
	if s.slot != nil {
		begin = pipeline.ModeAdopt
	}
	if s.snapshot == "skip" {
		return begin, nil
	}

	if s.mayCopy && !s.hasEvents { // with events, the source may have been polled since
		return pipeline.ModeCopy, nil
	}

	total, perTable, err := s.rows()
	wiped := ""
	if s.slot != nil && s.checkpoint == nil { // PostgreSQL does not always show that a slot was used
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

// keepSlot continues an interrupted copy with the slot that it has created, because a new slot would lack the events of rows that
// were deleted since. The slot's snapshot no longer exists, so rows in the tables may be older than the slot and unpublished.
func (s startState) keepSlot() (pipeline.StartMode, error) {
	if s.slot.ActivePID != 0 { // another instance is copying
		return 0, &slot.ActiveError{Slot: s.slotName, PID: s.slot.ActivePID}
	}
	total, perTable, err := s.rows()
	if err != nil || total == 0 {
		return pipeline.ModeAdopt, err
	}
	return 0, &exitcode.Error{
		Code: exitcode.Usage,
		Err: fmt.Errorf("resume the interrupted first start: some rows may be older than slot %s and unpublished (%s), and a new slot would lack the events of deleted rows",
			s.slotName, perTable),
		Hint: "set slot.snapshot to skip and start again: everything committed since the slot's creation is published. " +
			"Then publish the older rows: run tidegate verify --repair --all with outboxes[].rows: kept",
	}
}

// dropped returns the error for a slot that was dropped, with the gap that it leaves.
func (s startState) dropped() error {
	cp := s.checkpoint
	return &exitcode.Error{
		Code: exitcode.SlotLost,
		Err:  fmt.Errorf("resume slot %s: it does not exist any more, but the checkpoint refers to it: %s", s.slotName, s.missingSince(cp)),
		Hint: incident.SlotMissing.Advice() + ". Find out who dropped it, or whether PostgreSQL was restored",
	}
}

func (s startState) isLost() bool { return s.lost != nil }

// replaces reports whether a replay is to create the slot again.
func (s startState) replaces() bool {
	switch phase := s.checkpoint.Phase; {
	case phase == pipeline.PhaseReplay, phase == "" && s.isLost():
		return s.isReplay || s.onLost
	case phase == "":
		return s.isReplay && s.slot == nil
	}
	return false
}

// slotLost returns the error for a slot that was lost, with the gap that it leaves.
func (s startState) slotLost() error {
	lost := &slot.LostError{}
	errors.As(s.lost, &lost)
	if s.checkpoint == nil || s.checkpoint.Phase != "" { // nothing shows where the gap begins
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

// replayingError reports an unfinished replay, which only another replay may continue. since is when it last wrote its checkpoint.
type replayingError struct{ since time.Time }

func (e *replayingError) Error() string {
	return fmt.Sprintf("a replay of this source is unfinished, last active at %s; if it is no longer running, tidegate recover --yes continues it",
		e.since.UTC().Format(time.RFC3339))
}
