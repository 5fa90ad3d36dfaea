package accept

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The functions in this file put what Read finds into the State from which a recovery is planned.

const neverStarted = "; if this source was never started, use tidegate run instead"

// diverges adds something that a recovery has to resolve.
func (a *Acceptance) diverges(i incident.Incident) {
	a.State.Divergences = append(a.State.Divergences, i)
}

// setSlot puts the state of the slot into the State. readSlot must have set a.NoSlot. A held slot makes tidegate accept refuse.
func (a *Acceptance) setSlot(srv *slot.Server) {
	s := &a.State
	s.SlotName = a.source.Slot.Slot

	lost, isLost := errors.AsType[*slot.LostError](a.NoSlot)
	held := a.checkFree(srv)
	switch {
	case isLost:
		s.Slot = incident.Lost
		s.SlotWhy = invalidation.Cause(lost.Reason) + "; so that it does not happen again, " + invalidation.Advice(lost.Reason, lost.Err)
	case a.NoSlot != nil:
		s.Slot = incident.Missing
	case held != nil:
		s.Slot = incident.Held
		a.refuse(held)
	default:
		s.Slot = incident.Free
	}
}

// setCheckpoint notes the phase of the source, and whether a process that holds the slot is something else than its streaming bridge.
// It keeps cp, which may be nil, for openUnchanged. setSlot must have run.
func (a *Acceptance) setCheckpoint(cp *publish.Checkpoint, srv *history.Server) {
	s := &a.State
	a.oldCheckpoint = cp
	relation := history.Relate(cp, srv)
	s.Phase = phaseOf(cp, relation)
	if s.Slot == incident.Free && s.Phase == incident.Replaying {
		s.SlotBehind = !pipeline.KeepsSlot(a.oldSlot, cp)
		s.SlotIntact = pipeline.IsIntact(a.oldSlot, cp)
	}

	if s.Slot != incident.Held {
		return
	}
	if s.Phase != incident.Streaming {
		s.Rival = "wait for the process that holds slot " + s.SlotName + ": it is publishing rows from the tables"
	} else if !relation.OfSlot() {
		s.Rival = "a process holds slot " + s.SlotName + ", but source " + a.sourceName() + " has no checkpoint of that slot; " +
			"if it is this source's bridge, stop it; otherwise correct source.name or slot.name"
	}
}

// phaseOf returns the work that a checkpoint, which may be nil, has left unfinished in this database.
func phaseOf(cp *publish.Checkpoint, relation history.Relation) incident.Phase {
	switch {
	case cp == nil || cp.Phase == "":
		return incident.Streaming
	case cp.Phase == pipeline.PhaseReplay && relation.OfDatabase():
		return incident.Replaying
	case relation.OfDatabase() || relation == history.Unnamed:
		return incident.FirstStart
	}
	return incident.Streaming // the work was begun in another database
}

// setDivergences names the incidents behind a.Findings, and counts the published events that the server does not have.
func (a *Acceptance) setDivergences(cp *publish.Checkpoint, srv *history.Server, streams []history.Stream, drifted *history.Finding) {
	s := &a.State
	a.compareCheckpoint(cp, srv)

	for _, st := range streams {
		if st.Lost == nil {
			continue
		}
		if st.Name == publish.ParkedStream {
			a.diverges(incident.BucketLost.Incident(st.Lost.Reason))
		} else {
			a.diverges(incident.LossIn(st.Name, st.Lost.Reason))
		}
	}
	if drifted != nil {
		a.diverges(incident.PublicationAltered.Incident(drifted.What))
	}

	// An unfinished first start or replay is an incident already. Otherwise a recovery needs one for findings that nothing above explains.
	unexplained := len(a.Findings) > 0 && len(s.Divergences) == 0
	if unexplained && s.Phase == incident.Streaming {
		a.diverges(incident.HistoryDiverged.Incident(a.Findings[0].What))
	}
	s.ForeignEvents = int64(len(a.Events))
}

// compareCheckpoint adds a divergence if the checkpoint is missing, or does not fit the server.
func (a *Acceptance) compareCheckpoint(cp *publish.Checkpoint, srv *history.Server) {
	add := func(k incident.Kind, format string, args ...any) {
		a.diverges(k.Incident(fmt.Sprintf(format, args...)))
	}
	if cp == nil {
		add(incident.CheckpointLost, "bucket %s has no key %s%s", publish.Bucket, a.sourceName(), neverStarted+"; if the slot is another environment's, do not go on")
		return
	}
	if a.State.Phase == incident.FirstStart { // the next start begins it again
		return
	}

	switch relation := history.Relate(cp, srv); {
	case !relation.OfSlot():
		onThisServer := cp.Identity.SystemID == srv.Identity.SystemID
		nameWasReused := relation == history.OtherDatabase && cp.Identity.Database == srv.Identity.Database
		a.State.Recreated = onThisServer && nameWasReused && a.State.SlotLeftIn == ""
		former := ""
		if onThisServer && cp.Identity.Slot != srv.Identity.Slot {
			former = ". Otherwise drop the former slot " + cp.Identity.Slot + " after the recovery, if it still exists, because it retains WAL"
		}
		add(incident.OtherDatabase, "it names %s, and this is %s; if this is a copy of that database, do not go on, and set another source.name%s", cp.Identity, srv.Identity, former)
	case relation == history.Diverged:
		add(incident.HistoryDiverged, "%s", srv.Diverged(cp).Why)
	case relation == history.SlotAhead && a.State.Phase == incident.Streaming: // the new slot of a replay is rightly ahead
		add(incident.SlotAhead, "it is confirmed up to %s, and the checkpoint ends at %s; NATS was restored, or the slot was replaced", srv.Confirmed, cp.Confirmable)
	}
}

// findUnused notes whether the source has left no trace. The events of other sources in its streams are none, and neither is
// the checkpoint of a refused first start.
func (a *Acceptance) findUnused(ctx context.Context, cp *publish.Checkpoint) error {
	wasRefused := history.IsIntention(cp)
	if (cp != nil && !wasRefused) || a.State.Slot != incident.Missing {
		return nil
	}
	use, err := earlier.In(a.source, a.conn).PriorUseInNATS(ctx)
	a.State.Unused = use == earlier.None || (wasRefused && !use.IsProven())
	return err
}

// readStreams adds the streams, and the open gap.
func (a *Acceptance) readStreams(ctx context.Context) error {
	open, err := a.store().ReadGap(ctx)
	if err != nil {
		return err
	}
	if open != nil {
		a.State.Gap = open.String()
		a.State.GapOfReplay = open.Why == missing.NotCompared
		a.State.GapOfAlteration = open.Why == missing.Altered
		a.State.GapOfLastMarks = open.Why == missing.LastMarksWithoutMessages
	}

	for _, sc := range a.source.Config.Streams {
		s := incident.Stream{Name: sc.Name, Subjects: a.source.Subjects(sc.Name), Create: sc.Create}
		if len(s.Subjects) == 0 { // this source publishes nothing to it
			continue
		}
		stream, state, err := a.readStream(ctx, sc.Name)
		if err != nil {
			return err
		}

		s.Missing = stream == nil
		s.Trimmed = state.First > 1
		s.Consumed = stream != nil && stream.Retention != jetstream.LimitsPolicy
		if state.Messages > 0 {
			s.FirstAt = state.FirstAt
		}

		s.Emptied = hasDatedLoss(a.whole, sc.Name)
		if open != nil {
			s.Emptied = s.Emptied || hasDatedLoss(&open.Gap, sc.Name)
			_, s.InDoubt = open.Losses[sc.Name]
		}
		a.State.Streams = append(a.State.Streams, s)
	}
	return nil
}

// hasDatedLoss reports whether a gap, which may be nil, knows from when on a stream has lost its messages.
func hasDatedLoss(gap *missing.Gap, stream string) bool {
	return gap != nil && !gap.Losses[stream].Since.IsZero()
}

// readStream returns a stream with its state, or nil if it does not exist.
func (a *Acceptance) readStream(ctx context.Context, name string) (st *publish.Stream, state publish.State, err error) {
	st, err = a.conn.OpenStream(ctx, name, a.source.Subjects(name))
	if err == nil {
		state, err = st.Info(ctx)
	}
	if _, gone := errors.AsType[*publish.LostError](err); gone {
		return nil, state, nil
	}
	return st, state, errorpolicy.FromNATS(err)
}
