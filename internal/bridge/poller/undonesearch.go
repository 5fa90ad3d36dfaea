package poller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A failover or a restore of PostgreSQL can undo transactions whose events are published. Only the streams show that: the newest events of
// an outbox have no rows, while an older one has its marked row. So a poller looks for that whenever the server has another start time.
// It only reports them, because no new row depends on it. If the process ends before the search does, only tidegate verify finds them.

// undoneSearch is the search for undone events. The Starter owns it, and lends it to the goroutine of searchRollback.
type undoneSearch struct {
	// server is that of this process's last session.
	server owner.Server
	// ends holds the last sequence that each stream had before the present server's first event. It is nil if no search is due.
	ends map[string]uint64
}

// plan decides whether a search is due. It must run before the session claims the source or publishes. A command makes no search, because
// its comparison reports these events.
func (s *undoneSearch) plan(ctx context.Context, r *instance.Resources) (err error) {
	former := s.server
	if former.Started.IsZero() { // otherwise the claim says less: behind a pooler, it is renewed before the session notices a move
		if former, _, err = owner.PolledFrom(ctx, r.Conn, r.Config.Source.Name); kvrecord.UnlessDamaged(err) != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	if !former.Started.IsZero() && !former.Is(&r.Server) && !r.ForCommand {
		ends := map[string]uint64{}
		for _, o := range r.Source.Kept() {
			if _, known := ends[o.StreamName]; known {
				continue
			}
			state, err := o.Stream.Info(ctx)
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			ends[o.StreamName] = state.Last
		}
		s.ends = ends
	}
	s.server = r.Server
	return nil
}

// run makes the search if it is due, and records what it finds. It stays due if the session ends first. Any other failure is only logged.
func (s *undoneSearch) run(ctx context.Context, r *instance.Resources, lock *slotlock.Lock, limit time.Duration) {
	defer r.Log.Debug("the search for undone events has ended", "streams", len(s.ends))
	if len(s.ends) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := s.searchAll(limited, r, lock)
	if err != nil && ctx.Err() != nil {
		return
	}
	if err != nil {
		r.Log.Warn("cannot check that the last events still have their rows", "error", err, "hint", "after a failover or a restore, run tidegate verify")
	}
	s.ends = nil
}

func (s *undoneSearch) searchAll(ctx context.Context, r *instance.Resources, lock *slotlock.Lock) error {
	sql, err := r.Source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	described, err := r.Source.Describe(ctx, sql)
	if err != nil {
		return err
	}
	ids, err := r.Records().ReadIDs(ctx)
	if err != nil {
		return err
	}

	var failed []error
	for name, end := range s.ends {
		stream, err := r.Conn.OpenStream(ctx, name, nil)
		if err != nil {
			return err
		}
		walks := newWalks(r.Source, sql, described, ids, name)
		if err := walkBack(ctx, r.Config.Source.Name, stream, end, walks); err != nil {
			return err
		}
		for _, w := range walks {
			if err := w.record(ctx, r, lock, stream); err != nil {
				failed = append(failed, fmt.Errorf("table %s: %w", w.Table.Name, err))
			}
		}
	}
	return errors.Join(failed...)
}

// walk follows the events of one outbox from the newest to the first whose row is marked. PostgreSQL has all that was committed before that
// mark, so any older event without a row has lost it to a deletion.
type walk struct {
	eventRows
	// rowless holds the events without a row, newest first.
	rowless []*publish.Message
	// marked is the event at which the walk has ended. Without one, the rows may just have been deleted.
	marked *publish.Message
	err    error
}

// newWalks returns a walk for each outbox of a stream that keeps its rows, by table.
func newWalks(src *source.Source, sql *pgx.Conn, described source.Described, ids records.IDs, stream string) map[string]*walk {
	walks := map[string]*walk{}
	for _, o := range src.Kept() {
		if t := described.Fitting(o); t != nil && o.StreamName == stream && t.Has(t.MarkColumn()) {
			walks[t.Name] = &walk{eventRows: eventRows{o, src, sql, t, ids.ByTable[t.Name]}}
		}
	}
	return walks
}

// The search reads the last firstDepth sequences of a stream, and then those up to fullDepth if an outbox needs that. Further back it only
// takes samples of firstDepth, at doubling distances, and only to end a walk that has met events without rows.
const firstDepth, fullDepth = 1000, 100_000

// walkBack takes the walks through a stream, backwards from the sequence end.
func walkBack(ctx context.Context, sourceName string, stream *publish.Stream, end uint64, walks map[string]*walk) error {
	for depth, upTo := uint64(firstDepth), end; upTo > 0; depth = max(2*depth, fullDepth) {
		after := end - min(end, depth)
		if depth > fullDepth {
			upTo = min(upTo, after+firstDepth)
		}
		events := map[string][]*publish.Message{}
		for name, w := range walks {
			if w.marked == nil && w.err == nil && (depth <= fullDepth || len(w.rowless) > 0) {
				events[name] = nil
			}
		}
		if len(events) == 0 {
			break
		}

		for m, err := range stream.Read(ctx, after, upTo) {
			if err != nil {
				return err
			}
			id, _ := missing.RowID(m, sourceName)
			if _, wanted := events[id.Table]; wanted && walks[id.Table].isEvent(m) {
				events[id.Table] = append(events[id.Table], withOnlyID(m))
			}
		}
		for name, some := range events {
			slices.Reverse(some)
			walks[name].err = walks[name].lookUp(ctx, some, walks[name].step)
		}
		upTo = after
	}
	return nil
}

// step takes the next older event, and reports whether the walk goes on. A pending row proves nothing: it may have lost its mark.
func (w *walk) step(m *publish.Message, exists, marked bool) bool {
	if marked {
		w.marked = m
	} else if !exists {
		w.rowless = append(w.rowless, m)
	}
	return !marked
}

// record adds what the walk has found to the mapping record. The events that this names already are counted again, because the present
// server may have their rows.
func (w *walk) record(ctx context.Context, r *instance.Resources, lock *slotlock.Lock, stream *publish.Stream) error {
	if w.err != nil {
		return w.err
	}
	key := mappingKeyOf(w.src, w.Outbox)
	stored, _, err := key.Read(ctx, r.Conn)
	if err != nil {
		return kvrecord.UnlessDamaged(err) // the session reports that
	}
	was, next := stored.Undone, stored.Undone
	if was.Events > 0 {
		still, err := w.list(ctx, stream, was)
		if err != nil {
			return err
		}
		next.Events = len(still)
	}

	undone, err := w.undoneAfter(ctx, was)
	if err != nil {
		return err
	}
	if len(undone) > 0 {
		if next.Events == 0 {
			next.Since = slices.MaxFunc([]time.Time{w.marked.At, was.Until}, time.Time.Compare)
		}
		next.Events, next.Until = next.Events+len(undone), undone[0].At
		r.Log.Warn("PostgreSQL has lost transactions whose events are published", "table", w.Table.Name, "events", len(undone), "hint", records.UndoneHint)
	}
	if next == was {
		return nil
	}
	return key.Change(ctx, lock, r.Conn, func(now mappingRecord) mappingRecord {
		if now.Undone.Until.Equal(was.Until) { // otherwise another instance was first
			now.Undone = next
		}
		return now
	})
}

// undoneAfter returns the events without a row that a record does not cover yet, newest first. It returns none if their rows may have been
// deleted: no older event has its row, or this server has itself marked and deleted as many rows. A failover resets those counts.
func (w *walk) undoneAfter(ctx context.Context, known undoneRecord) ([]*publish.Message, error) {
	events := slices.DeleteFunc(w.rowless, func(m *publish.Message) bool { return !m.At.After(known.Until) })
	if w.marked == nil || len(events) == 0 {
		return nil, nil
	}
	activity, err := outboxsql.ReadActivity(ctx, w.sql, w.Table.Name)
	if err != nil || min(activity.Updates, activity.Deletes) >= int64(len(events)) {
		return nil, err
	}
	return events, nil
}
