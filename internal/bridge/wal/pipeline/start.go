package pipeline

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// acquireSlot connects and starts replication from the slot. The slot is the lock: from here on no other instance publishes for
// this source, so the checkpoint is read afterwards. A slot that this start has created must still be the same one. If another
// instance has created it again since, rows committed between the snapshot and the new slot would be in neither. The connection may be open
// after an error too, and the caller closes it.
func (s *Session) acquireSlot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*source.AnswerTimeout)
	defer cancel()
	stream, err := s.o.Postgres.Connect(ctx, s.slot)
	if err != nil {
		return err
	}
	s.replication = stream
	s.budget.Freed = stream.Wake
	s.in.Taken = stream.Wake
	s.routed.Taken = stream.Wake
	if s.history, err = stream.History(ctx); err != nil {
		return err
	}
	s.receiver.timeline = s.history.At
	if s.confirmed, err = stream.Start(ctx); err == nil {
		s.Walsender = stream.Walsender()
	}
	if s.o.Created == nil {
		return err
	}
	dropped := errorpolicy.IsMissingSlot(err)
	replaced := err == nil && s.confirmed != s.o.Created.ConsistentPoint
	if dropped || replaced {
		return fmt.Errorf("acquire slot %s: it was dropped or replaced after its creation: %w", s.source().Slot.Slot, errorpolicy.ErrConcurrentStart)
	}
	return err
}

// loadCheckpoint reads the checkpoint, and compares it with the server. The recovery after a crash begins here too. It sets s.saved and
// s.ledger. In every mode except ModeResume it also writes a checkpoint. The slot must be held. srv is nil at a first start, which has no
// history to compare.
func (s *Session) loadCheckpoint(ctx context.Context) (srv *history.Server, err error) {
	cp, err := s.checkpoints().Load(ctx, s.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if !s.o.Mode.stillFits(cp, s.o.Baseline, s.o.Tables.Saved) {
		return nil, errorpolicy.ErrConcurrentStart // another instance has written it since this start was decided
	}
	if s.o.Record != nil {
		if err := s.o.Record(ctx); err != nil {
			return nil, err
		}
	}

	sys := s.replication.System()
	end := s.replication.Progress().WALEnd
	s.ledger = s.o.Tables.ledger(end)
	if !bytes.Equal(s.ledger.Encode(), s.o.Tables.Saved) {
		s.ledger.Planned = event.Position{Timeline: sys.Timeline, Commit: end - 1}
	}

	me := publish.Identity{SystemID: sys.ID, DatabaseOID: s.o.DatabaseOID, Database: sys.Database, Slot: s.source().Slot.Slot}
	if s.o.Mode.hasHistory() {
		srv = &history.Server{Identity: me, Timeline: sys.Timeline, WALEnd: sys.WALEnd, Confirmed: s.confirmed, History: s.history}
	}
	switch s.o.Mode {
	case ModeResume:
		err = s.addMissingEvents(ctx, srv, history.Compare(cp, srv))
	case ModeReplay:
		cp, err = s.replayCheckpoint(ctx, cp, srv)
	default:
		cp, err = s.firstCheckpoint(ctx, cp, me)
	}
	if err != nil {
		return nil, err
	}

	s.saved = *cp
	if s.o.Mode != ModeResume {
		s.saved.Passed = nil
	}
	s.Resources.Copying.Store(cp.Phase != "")
	if srv != nil && srv.Horizon(cp).XID != 0 {
		first := srv.Horizon(cp)
		s.horizons.first = first
		s.horizons.saved = first
		s.horizons.reached = first
	} else {
		s.saved.Horizon = nil
	}
	s.saved.Identity = me // the database may have been renamed
	s.saved.Server = s.Resources.Server.Encode()
	return srv, nil
}

// readTails reads the messages that were stored after the checkpoint, and checks that the database has their rows. srv is the result of
// loadCheckpoint.
func (s *Session) readTails(ctx context.Context, srv *history.Server) error {
	for _, st := range s.o.Streams {
		if err := s.readTail(ctx, st); err != nil {
			return err
		}
	}
	if err := s.checkDatabaseHasTail(ctx, &s.saved, srv); err != nil || s.o.Mode != ModeResume {
		return err
	}
	return s.checkDatabaseHasLedger(ctx, srv)
}

// checkDatabaseHasTail checks that the database also has the events that were published after the checkpoint. After a restore or a
// failover it may not, and new rows may then use the ids of those events again. srv is nil at a first start, which has no history to
// compare. readTail must have read every stream.
func (s *Session) checkDatabaseHasTail(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	if srv == nil {
		return nil
	}
	for _, st := range s.o.Streams {
		why := srv.Lacks(s.transformer.Tail(st).Newest)
		// Parked rows that were discarded when a divergence was accepted keep their positions, so only the others count.
		if why != "" && st == s.Resources.Bucket {
			rows, err := parking.List(ctx, s.nats(), cp.Source)
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			isLacked := func(r *parking.Row) bool {
				return r.State != parking.Discarded && r.Revision > cp.ForeignUpTo[st.Name] && srv.Lacks(r.Position) != ""
			}
			if !slices.ContainsFunc(rows, isLacked) {
				continue
			}
		}
		if why != "" {
			return s.addMissingEvents(ctx, srv, &history.DivergedError{Source: cp.Source, W: cp.Position, Why: why})
		}
	}
	return nil
}

// firstCheckpoint saves the first checkpoint of a source that has a slot: nothing is published yet, and everything before the
// slot's start counts as done. cp is what SavePhase has written, or nil if an existing slot is adopted. Only ModeCopy keeps the phase,
// until its older rows are stored.
func (s *Session) firstCheckpoint(ctx context.Context, cp *publish.Checkpoint, me publish.Identity) (*publish.Checkpoint, error) {
	if cp == nil {
		if err := SavePhase(ctx, s.Resources, nil, ModeAdopt, s.o.Streams); err != nil {
			return nil, err
		}
		var err error
		if cp, err = s.checkpoints().Load(ctx, s.sourceName()); err != nil {
			return nil, errorpolicy.FromNATS(err)
		}
	}
	first := *cp
	first.Tables = s.ledger.Encode()
	first.Identity = me
	first.Confirmable = s.confirmed
	first.CommittedAt = time.Now()
	first.WrittenAt = time.Now()
	if s.o.Mode != ModeCopy {
		first.Phase = ""
	}
	if p := s.o.Postgres.Drift.Verified(); p != nil {
		first.Catalog = p.JSON
	}
	return &first, errorpolicy.FromNATS(s.checkpoints().Save(ctx, &first))
}

// replayCheckpoint continues from the checkpoint that the lost slot has left: rows up to its position are stored or parked. The
// replay publishes what may be missing after it, so the new slot's position may be confirmed.
func (s *Session) replayCheckpoint(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) (*publish.Checkpoint, error) {
	if cp == nil || cp.Phase != PhaseReplay {
		return nil, errorpolicy.ErrConcurrentStart
	}
	switch relation := history.Relate(cp, srv); {
	case !relation.OfSlot():
		return nil, history.OfAnother(cp, srv.Identity)
	case relation == history.Diverged:
		return nil, s.addMissingEvents(ctx, srv, srv.Diverged(cp))
	}
	next := *cp
	// A horizon that is not from this server is dropped now. Once the WAL has grown past it, it would look valid.
	if srv.Horizon(cp).XID == 0 {
		next.Horizon = nil
	}
	next.Identity = srv.Identity
	next.Confirmable = s.confirmed
	next.WrittenAt = time.Now()
	if p := s.o.Postgres.Drift.Verified(); p != nil {
		next.Catalog = p.JSON
	}
	return &next, errorpolicy.FromNATS(s.checkpoints().Save(ctx, &next))
}

// readTail reads the messages that a stream has stored since the checkpoint, because the slot may send their rows again. An
// initial copy that was interrupted starts over, so its messages are read from where it began.
func (s *Session) readTail(ctx context.Context, st *publish.Stream) error {
	cp := s.saved
	if s.o.Mode == ModeCopy {
		cp.Streams = cp.InitialFrom
	}
	covered := cp.Streams[st.Name]
	st.SetWritten(cp.Subjects[st.Name], cp.Newest(st.Name))
	st.IgnoreOrderUpTo(cp.ForeignUpTo[st.Name])
	st.SetLostUpTo(cp.Lost[st.Name])
	if err := s.streamChecker.Add(ctx, st, cp.Fingerprints[st.Name], covered); err != nil {
		return errorpolicy.FromNATS(history.WithPosition(err, &cp))
	}
	tail, err := s.readAfterPassed(ctx, st, covered, passedEndsOf(&cp)[st.Name])
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	s.transformer.SetTail(st, tail)
	s.Publisher.Open(&cp, tail)
	if tail.Count > 0 {
		s.Log.Info("read stored messages after the checkpoint", "stream", st.Name, "messages", tail.Count, "sequence", tail.Last)
	}
	return nil
}

// lsn formats an LSN for the log, as PostgreSQL does.
func lsn(l decoder.LSN) string { return l.String() }

// addMissingEvents adds to a *history.DivergedError the events that the streams hold and the database lacks. It returns other
// errors as they are.
func (s *Session) addMissingEvents(ctx context.Context, srv *history.Server, err error) error {
	parted := (*history.DivergedError)(nil)
	if !errors.As(err, &parted) {
		return err
	}
	events, listErr := srv.LackedEvents(ctx, s.sourceName(), s.o.Streams)
	if listErr != nil {
		s.Log.Warn("cannot list the events that the database does not have", "error", listErr)
		return err
	}
	parted.Events = events
	return err
}
