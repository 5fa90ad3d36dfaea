package pipeline

import (
	"context"
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// OldRows publishes rows that the slot will not send. left is the checkpoint with which the session began.
type OldRows func(ctx context.Context, s *Session, left publish.Checkpoint) error

// ErrReplayed ends a session with ReplayOnly after a successful replay.
var ErrReplayed = errors.New("replay complete")

// copySnapshot publishes older rows first. No row is taken from the replication stream until all of them are stored and the
// checkpoint records that.
func (s *Session) copySnapshot(ctx context.Context, left publish.Checkpoint) error {
	if err := s.o.OldRows(ctx, s, left); err != nil {
		return err
	}

	s.in.Put(inflight.Item{Milestone: s.oldUpTo, LastCommit: s.oldUpTo})
	return nil
}

// saveAdding records in cp which added outboxes are copied. That comes before their other records, which would show the next start an
// outbox that is not new.
func (s *Session) saveAdding(ctx context.Context, cp *publish.Checkpoint) error {
	if s.o.Mode != ModeResume || slices.Equal(cp.Adding, s.o.Adding) {
		return nil
	}
	if len(cp.Adding) == 0 {
		cp.InitialFrom = cp.Streams
	}
	cp.Adding = s.o.Adding
	return errorpolicy.FromNATS(s.saveCheckpoint(ctx, cp))
}

// NewOldRow returns the row of a record that is older than the slot. It blocks while the rows in memory reach
// their limit, or while many wait for the transformer.
func (s *Session) NewOldRow(ctx context.Context, rec inflight.Record) (*inflight.Row, error) {
	if err := s.budget.Wait(ctx, s.in); err != nil {
		return nil, err
	}
	return s.Resources.Pool.Row(rec), nil
}

// PublishOld passes a row from NewOldRow to the transformer.
func (s *Session) PublishOld(r *inflight.Row) {
	r.Pub.Size = r.Memory()
	s.budget.Add(r.Pub.Size)
	s.in.Put(inflight.Item{Row: r})
}

// copied reports whether everything older than the slot is stored.
func (s *Session) copied() bool {
	return s.tracker.confirmable >= s.oldUpTo
}
