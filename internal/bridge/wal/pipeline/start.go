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
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// acquireSlot connects, and starts replication from the slot. PostgreSQL lets only one connection read a slot, so from
// here on no other instance publishes for this source. That is why the checkpoint is read only afterwards.
//
// If this start has created the slot, or has a snapshot for it, acquireSlot checks that no other instance has dropped,
// replaced or moved it since. Rows between our snapshot and another position would be in neither, and would be lost.
//
// The connection may be open even after an error, and the caller closes it.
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
	if s.o.Created == nil && s.oldUpTo == 0 {
		return err
	}
	dropped := errorpolicy.IsMissingSlot(err)
	replaced := err == nil && s.confirmed != s.o.BeginsAt()
	if dropped || replaced {
		return fmt.Errorf("acquire slot %s: it was dropped or replaced during this start: %w", s.source().Slot.Slot, errorpolicy.ErrConcurrentStart)
	}
	return err
}

// loadCheckpoint reads the checkpoint, and checks that it fits this PostgreSQL server. A restart after a crash takes
// the same path as any other. loadCheckpoint sets s.saved, and s.ledger, which is the state of the published tables. In
// every mode except ModeResume it also writes a checkpoint. The session must hold the slot.
//
// srv describes the server's WAL history, for further checks. It is nil at a first start, when nothing was published
// that the server could lack.
func (s *Session) loadCheckpoint(ctx context.Context) (srv *history.Server, err error) {
	cp, err := s.checkpoints().Load(ctx, s.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if !s.o.Mode.stillFits(cp, s.o.Baseline, s.o.Tables.Saved) {
		return nil, errorpolicy.ErrConcurrentStart // another instance has written it since this start was decided
	}
	if err := s.saveAdding(ctx, cp); err != nil {
		return nil, err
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
	s.Resources.Copying.Store(cp.IsCopying())
	s.Resources.Adding.Store(new(cp.Adding))
	if srv != nil && srv.Horizon(cp).XID != 0 {
		first := srv.Horizon(cp)
		s.horizons.saved = first
		s.horizons.reached = first
	} else {
		s.saved.Horizon = nil
	}
	s.saved.Identity = me // the database may have been renamed
	s.saved.Server = s.Resources.Server.Encode()
	return srv, nil
}

// readTails reads the tail of each stream, which is the messages that the stream has stored after the checkpoint. It
// then checks that the database still has the transactions of those messages. srv is the result of loadCheckpoint.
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

// checkDatabaseHasTail checks that the server's WAL includes the events that the streams have stored after the
// checkpoint. After a restore or a failover it may not, and new rows could then reuse the ids of those events. For
// example, a stream has an event that was committed at LSN 900, but the standby was promoted at LSN 800: the result is
// a *history.DivergedError.
//
// srv is nil at a first start, which has nothing to check. readTail must have read every stream.
func (s *Session) checkDatabaseHasTail(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	if srv == nil {
		return nil
	}
	for _, st := range s.o.Streams {
		why := srv.Lacks(s.transformer.Tail(st).Newest)
		// The bucket of parked rows may still hold rows of a lost history that an operator has accepted already. Those
		// rows were discarded then, but keep their positions. So only rows that are not discarded, and were written
		// since, show a new divergence.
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

// firstCheckpoint saves the first checkpoint that names the source's slot. Nothing is published yet, and the checkpoint
// begins at the slot's confirmed LSN. cp is the preliminary checkpoint that SavePhase has written, or nil if an
// existing slot is adopted without one. The phase, which shows that a start is unfinished, is cleared, except in
// ModeCopy: there it stays until the rows that are older than the slot are stored.
func (s *Session) firstCheckpoint(ctx context.Context, cp *publish.Checkpoint, me publish.Identity) (*publish.Checkpoint, error) {
	if cp == nil {
		if err := SavePhase(ctx, slotlock.None, s.Resources, nil, ModeAdopt, s.o.Streams); err != nil { // the session holds the slot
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
	return &first, errorpolicy.FromNATS(s.saveCheckpoint(ctx, &first))
}

// replayCheckpoint saves the first checkpoint of a replay. It keeps the old checkpoint's Position,
// because the rows up to there are stored or parked. But Confirmable jumps to the LSN at which the slot begins.
// That loses nothing, because the replay publishes the rows in between from the tables.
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
	// The horizon says that all transactions below some id had ended at some LSN. If it comes from a history that this
	// server lacks, it must be dropped now: once this server's WAL has grown past that LSN, the horizon would look
	// valid.
	if srv.Horizon(cp).XID == 0 {
		next.Horizon = nil
	}
	next.Identity = srv.Identity
	next.Confirmable = s.confirmed
	next.WrittenAt = time.Now()
	if p := s.o.Postgres.Drift.Verified(); p != nil {
		next.Catalog = p.JSON
	}
	return &next, errorpolicy.FromNATS(s.saveCheckpoint(ctx, &next))
}

// readTail reads the messages that a stream has stored since the checkpoint. The slot may send their rows again, and
// those rows must then be skipped. For example, the checkpoint covers the stream up to sequence 500, and the bridge
// crashed after sequence 520 was stored. readTail reads 501 to 520, so that these 20 rows are not stored twice.
//
// An interrupted initial copy starts over from its first row. So does that of an added outbox. The stream is then
// read from where it ended before the first attempt.
func (s *Session) readTail(ctx context.Context, st *publish.Stream) error {
	cp := s.saved
	if s.o.Mode == ModeCopy || len(cp.Adding) > 0 {
		cp.Streams = cp.InitialFrom
		cp.Covered = nil
	}
	if st == s.bucket { // its entries are no events
		cp.Covered = nil
	}
	mark := cp.Streams[st.Name]
	st.SetWritten(cp.Subjects[st.Name], cp.Newest(st.Name))
	st.IgnoreOrderUpTo(cp.ForeignUpTo[st.Name])
	st.SetLostUpTo(cp.Lost[st.Name])
	if err := s.streamChecker.Add(ctx, st, cp.Fingerprints[st.Name], mark); err != nil {
		return errorpolicy.FromNATS(history.WithPosition(err, &cp))
	}
	tail, err := s.readAfterPassed(ctx, st, mark, passedEndsOf(&cp)[st.Name], cp.Covered[st.Name])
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

// addMissingEvents completes a *history.DivergedError with the list of events that the streams hold and the database
// lacks, so that the operator sees them. Any other error is returned unchanged.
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
