package start

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkReplay finds what would end a replay, before it has saved its phase and replaced the slot. It leaves dropped outboxes out of the replay.
func (s *Starter) checkReplay(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	streams, err := s.intactStreams(ctx, cp)
	if err != nil {
		return errorpolicy.FromNATS(history.WithPosition(err, cp))
	}
	if err := s.checkHistory(ctx, srv, cp, streams); err != nil {
		return err
	}

	var exists bool
	if err := sql.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_publication WHERE pubname = $1)", s.source.Slot.Publication).Scan(&exists); err != nil {
		return err
	}
	known := publishedBefore(pipeline.ModeReplay, cp)
	if exists || !s.config.Slot.Create {
		if err := s.source.EnsureRemaining(ctx, sql, known, s.source.Slot.Tables, false); err != nil {
			return err
		}
	}
	now, err := s.source.ReadCatalog(ctx, sql, known)
	if err != nil {
		return err
	}
	s.source.LeaveOut(slices.Collect(maps.Keys(now.Dropped())))

	tx, err := outboxsql.BeginRead(ctx, sql)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	for _, out := range s.source.Kept() {
		side := missing.TableAndStream{Table: out.Spec(), Replay: true}
		if i := slices.IndexFunc(streams, func(st *publish.Stream) bool { return st.Name == out.StreamName }); i >= 0 {
			side.Stream = streams[i]
		}
		if err := missing.CheckReplay(ctx, tx, side, s.replayOptions(cp).Window); err != nil {
			return err
		}
	}
	return nil
}

// intactStreams opens the streams that exist, and the bucket. It returns an error if one has lost what the checkpoint records.
func (s *Starter) intactStreams(ctx context.Context, cp *publish.Checkpoint) (streams []*publish.Stream, err error) {
	s.source.RecallSubjects(cp)
	names := []string{publish.ParkedStream}
	for _, sc := range s.config.Streams {
		if len(s.source.Subjects(sc.Name)) > 0 {
			names = append(names, sc.Name)
		}
	}

	for _, name := range names {
		var st *publish.Stream
		if name == publish.ParkedStream {
			st, err = s.res.Conn.OpenParkedBucket(ctx, parking.Prefixes(cp.Source)...)
		} else {
			st, err = s.res.Conn.OpenStream(ctx, name, s.source.Subjects(name))
		}
		if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
			if !cp.Records(name) {
				continue
			}
			history.SetLostRange(lost, cp.Fingerprints[name], cp.Newest(name))
		}
		if err != nil {
			return nil, err
		}
		if err := streamcheck.New().Add(ctx, st, cp.Fingerprints[name], cp.Streams[name]); err != nil && !errorpolicy.IsNotCovered(err) {
			return nil, err
		}
		streams = append(streams, st)
	}
	return streams, nil
}

// checkHistory returns an error if the server lacks transactions that were published.
func (s *Starter) checkHistory(ctx context.Context, srv *slot.Server, cp *publish.Checkpoint, streams []*publish.Stream) error {
	asking, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.ConnectOn(asking, s.Lock, s.source.Slot)
	if err != nil {
		return err
	}
	server, err := history.ServerOf(asking, stream, srv, s.slotName())
	if err := errors.Join(err, stream.Close()); err != nil {
		return err
	}
	relation := history.Relate(cp, server)
	if !relation.OfSlot() {
		return history.OfAnother(cp, server.Identity)
	}
	if relation != history.Diverged {
		return nil
	}
	parted := server.Diverged(cp)
	if parted.Events, err = server.LackedEvents(ctx, cp.Source, streams); err != nil {
		s.log.Warn("cannot list the events that the database does not have", "error", err)
	}
	return parted
}
