package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// keepDeparted tells the receiver of the tables that are gone. No publication has them any more, but the slot still sends their earlier inserts.
//
// A table of features must not begin to count in outbox positions. The rows of an outbox that is no longer configured are parked, because
// nothing else has them.
func (s *Session) keepDeparted() {
	if s.o.Catalog == nil {
		return
	}
	counted := s.receiver.published.Counted
	for name, t := range s.o.Catalog.Features {
		if _, listed := counted[name]; t.Uncounted && !listed && counted != nil {
			counted[name] = false
		}
	}

	s.receiver.removed = map[uint32]*source.Outbox{}
	for name, drop := range s.o.Catalog.Removed {
		o := source.RemovedOutbox(name)
		o.Stream = s.Resources.Bucket
		s.receiver.removed[drop.OID] = o
	}
}

// isolateLookups keeps a table of features from stopping the others. If it has gone, or if PostgreSQL refuses to read it and something else
// could go on, the rows of its outbox are parked. A table that was never seen is a mistake in the configuration, and counts as refused.
func (s *Session) isolateLookups() {
	s.transformer.AwaitsTable = func(_ context.Context, o *source.Outbox) (bool, error) {
		if s.o.Catalog == nil {
			return true, nil
		}
		_, seen := s.o.Catalog.Features[o.Features.Table]
		return seen, nil
	}
	if len(s.source().All()) > 1 {
		s.transformer.OnRefused = func(o *source.Outbox) { s.unread.Store(o, true) }
	}
}

const (
	// watchDepartedEvery is the interval of watchDeparted. A trial of a look-up needs a new connection.
	watchDepartedEvery = time.Second
	// retryLookupsAfter is the age that a session needs before it ends for a retry. A trial can pass although real rows are refused.
	retryLookupsAfter = 10 * time.Second
)

// watchDeparted reports the tables that are gone. It ends the session once the rows of a refused look-up can be published, because
// the next session retries them.
func (s *Session) watchDeparted(ctx context.Context) error {
	began := time.Now()
	for retry.Sleep(ctx, watchDepartedEvery) == nil {
		if seen := s.o.Postgres.Drift.Verified(); seen != nil && s.o.Catalog != nil {
			s.Resources.ShowDropped(seen.Seen(), s.replication.Progress().Confirmed)
			s.Resources.ShowAbsentFeatures(seen.Seen())
		}
		for key := range s.unread.Range {
			if o, _ := key.(*source.Outbox); time.Since(began) >= retryLookupsAfter && s.mayLookUpAgain(ctx, o) {
				s.Log.Info("reconnecting, to publish the rows whose geometries could not be looked up", "table", o.Table.Name)
				return ErrTablesChanged
			}
		}
	}
	return nil
}

func (s *Session) mayLookUpAgain(ctx context.Context, o *source.Outbox) bool {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	_, err := source.TryLookup(ctx, s.source().Config, o.Features)
	return err == nil
}
