package accept

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The functions in this file put what Read finds into the State from which a recovery is planned.

const neverStarted = "; if this source was never started, use tidegate run instead"

func (a *Acceptance) setSlot(srv *slot.Server) {
	s, lost := &a.State, (*slot.LostError)(nil)
	s.Slot, s.SlotName = incident.Free, a.source.Slot.Slot
	switch held := a.checkFree(srv); {
	case errors.As(a.NoSlot, &lost):
		s.Slot, s.SlotWhy = incident.Lost, invalidation.Cause(lost.Reason)+"; so that it does not happen again, "+invalidation.Advice(lost.Reason, lost.Err)
	case a.NoSlot != nil:
		s.Slot = incident.Missing
	case held != nil:
		s.Slot = incident.Held
		a.refuse(held)
	}
}

func (a *Acceptance) setCheckpoint(cp *publish.Checkpoint, srv *history.Server) {
	s := &a.State
	a.found = cp
	relation := history.Relate(cp, srv)
	switch {
	case cp == nil || cp.Phase == "":
	case cp.Phase == pipeline.PhaseReplay && relation.OfDatabase():
		s.Phase = incident.Replaying
	case relation.OfDatabase() || relation == history.Unnamed:
		s.Phase = incident.FirstStart
	}
	switch {
	case s.Slot != incident.Held:
	case s.Phase != incident.Streaming:
		s.Rival = "wait for the process that holds slot " + s.SlotName + ": it is publishing rows from the tables"
	case !relation.OfSlot():
		s.Rival = "a process holds slot " + s.SlotName + ", but source " + a.source.Config.Source.Name + " has no checkpoint of that slot; " +
			"if it is this source's bridge, stop it; otherwise correct source.name or slot.name"
	}
}

func (a *Acceptance) setDivergences(cp *publish.Checkpoint, srv *history.Server, streams []history.Stream, drifted *history.Finding) {
	s := &a.State
	add := func(k incident.Kind, format string, args ...any) {
		s.Divergences = append(s.Divergences, k.Incident(fmt.Sprintf(format, args...)))
	}
	switch relation := history.Relate(cp, srv); {
	case cp == nil:
		add(incident.CheckpointLost, "bucket %s has no key %s%s", publish.Bucket, a.Source, neverStarted+"; if the slot is another environment's, do not go on")
	case s.Phase == incident.FirstStart:
	case !relation.OfSlot():
		add(incident.OtherDatabase, "it names %s, and this is %s; if this is a copy of that database, do not go on, and set another source.name", cp.Identity, srv.Identity)
	case relation == history.Diverged:
		add(incident.HistoryDiverged, "%s", srv.Diverged(cp).Why)
	case relation == history.SlotAhead && s.Phase == incident.Streaming:
		add(incident.SlotAhead, "it is confirmed up to %s, and the checkpoint ends at %s; NATS was restored, or the slot was replaced", srv.Confirmed, cp.Confirmable)
	}
	for _, st := range streams {
		if st.Lost != nil && st.Name == publish.ParkedStream {
			add(incident.BucketLost, "%s", st.Lost.Reason)
		} else if st.Lost != nil {
			s.Divergences = append(s.Divergences, incident.LossIn(st.Name, st.Lost.Reason))
		}
	}
	if drifted != nil {
		add(incident.PublicationAltered, "%s", drifted.What)
	}
	if len(s.Divergences) == 0 && len(a.Findings) > 0 && s.Phase == incident.Streaming {
		add(incident.HistoryDiverged, "%s", a.Findings[0].What)
	}
	s.ForeignEvents = int64(len(a.Events))
}

// findUnused notes whether the source has left no trace. The events of other sources in its streams are none.
func (a *Acceptance) findUnused(ctx context.Context, cp *publish.Checkpoint) error {
	if cp != nil || a.State.Slot != incident.Missing {
		return nil
	}
	life, err := earlier.In(a.source, a.conn).LifeInNATS(ctx)
	a.State.Unused = life == earlier.None
	return err
}

// checkDrift is Monitor.CheckSince. A publication that still leaves rows out is a finding too, and the State gets the statement that fixes it.
func (a *Acceptance) checkDrift(ctx context.Context, cp *publish.Checkpoint) (*history.Finding, json.RawMessage, error) {
	found, catalog, err := a.drift.CheckSince(ctx, cp)
	c, unfit := a.source.Slot, (*slot.DriftError)(nil)
	if !errors.As(err, &unfit) {
		return found, catalog, err
	}
	fix := incident.Statement{SQL: unfit.Fix, Why: unfit.Error()}
	if errkind.PublicationMissing.Is(err) {
		fix.SQL = slot.CreatePublicationSQL(c.Publication, c.Tables)
	} else if !errkind.FixIsSQL.Is(err) {
		return nil, nil, err
	}
	a.refuse(err)
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return nil, nil, err
	}
	defer source.CloseSQL(ctx, sql)
	if fix.Allowed, err = a.mayPublish(ctx, sql, c.Publication, c.Tables); err != nil {
		return nil, nil, err
	}
	fix.Allowed, fix.Overwrites = fix.Allowed && !unfit.Overwrites, unfit.Overwrites
	a.State.Publication = fix
	return &history.Finding{What: fix.Why}, nil, nil
}

// mayPublish reports whether the configuration and the role's rights let the bridge create or alter a publication of some tables.
func (a *Acceptance) mayPublish(ctx context.Context, sql *pgx.Conn, publication string, tables []string) (may bool, err error) {
	err = sql.QueryRow(ctx, `SELECT coalesce((SELECT pg_has_role(pubowner, 'USAGE') FROM pg_publication WHERE pubname = $1),
			has_database_privilege(current_database(), 'CREATE'))
		AND NOT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname || '.' || c.relname = ANY($2) AND NOT pg_has_role(c.relowner, 'USAGE'))`, publication, tables).Scan(&may)
	return may && a.source.Config.Slot.Create, err
}

// readStreams adds the streams, and the open gap.
func (a *Acceptance) readStreams(ctx context.Context) error {
	open, err := records.Of(a.source, a.conn).ReadGap(ctx)
	if err != nil {
		return err
	}
	if open != nil {
		a.State.Gap = open.String()
		a.State.GapOfReplay = open.Why == missing.NotCompared
	}
	for _, sc := range a.source.Config.Streams {
		s := incident.Stream{Name: sc.Name, Subjects: a.source.Subjects(sc.Name), Create: sc.Create}
		if len(s.Subjects) == 0 {
			continue
		}
		st, state, err := a.readStream(ctx, sc.Name)
		if err != nil {
			return err
		}
		s.Missing, s.Trimmed, s.Consumed = st == nil, state.First > 1, st != nil && st.Retention != jetstream.LimitsPolicy
		s.Emptied = a.whole != nil && !a.whole.Losses[sc.Name].Since.IsZero() || open != nil && !open.Losses[sc.Name].Since.IsZero()
		if open != nil {
			_, s.InDoubt = open.Losses[sc.Name]
		}
		if state.Messages > 0 {
			s.FirstAt = state.FirstAt
		}
		a.State.Streams = append(a.State.Streams, s)
	}
	return nil
}

// readStream returns a stream with its state, or nil if it does not exist.
func (a *Acceptance) readStream(ctx context.Context, name string) (st *publish.Stream, state publish.State, err error) {
	st, err = a.conn.OpenStream(ctx, name, a.source.Subjects(name))
	if err == nil {
		state, err = st.Info(ctx)
	}
	if gone := (*publish.LostError)(nil); errors.As(err, &gone) {
		return nil, state, nil
	}
	return st, state, errorpolicy.FromNATS(err)
}
