package earlier

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// GapOfEarlierSlot is for a source that has neither a slot nor a checkpoint. It returns the rows that an earlier slot may have left
// unpublished, or nil if there is no trace of one.
func (s Search) GapOfEarlierSlot(ctx context.Context) (*missing.Gap, error) {
	since, err := s.LastPublished(ctx)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	recorded := map[string]missing.Loss{}
	for _, o := range s.source.Kept() {
		stored, err := s.records.StoredBoundary(ctx, o)
		if kvrecord.UnlessDamaged(err) != nil {
			return nil, err
		}
		if stored.Of != (outboxsql.Identity{}) || err != nil { // a damaged boundary is a trace too
			recorded[o.StreamName] = missing.Loss{Whole: true}
		}
	}
	life := Judge(Facts{Events: !since.IsZero(), Records: len(recorded) > 0})
	switch {
	case life == Published:
		return &missing.Gap{Why: missing.HistoryLost, Since: since}, nil
	case life.IsProven():
		return &missing.Gap{Why: missing.HistoryLost, Losses: recorded}, nil
	}
	return nil, nil
}

// LifeInNATS judges a source that has no checkpoint by its streams and its id records.
func (s Search) LifeInNATS(ctx context.Context) (Life, error) {
	ids, err := s.records.ReadIDs(ctx)
	if err != nil {
		return Unknown, err
	}
	facts := Facts{Records: ids.Exist()}
	streams := s.newTracer()
	for _, o := range s.source.All() {
		found, err := streams.read(ctx, o.StreamName)
		if err != nil {
			return Unknown, err
		}
		_, last := found.span(s.sourceName())
		facts.Events = facts.Events || !last.stored.IsZero()
		facts.Trimmed = facts.Trimmed || found.trimmed || found.partial
	}
	return Judge(facts), nil
}

// PolledLife is the past of an outbox whose polling source NATS has no record of.
type PolledLife struct {
	Life Life
	// TakesOver is set if another relay may have marked rows. Began then says where the source's own marks begin, if it has any.
	TakesOver bool
	Began     outboxsql.Beginning

	// loss is zero unless the stream may lack marked rows.
	loss missing.Loss
}

// PolledLives is for a polling source that NATS has no record of. It returns the past of each outbox that has a mark, and the gap
// that follows from them, or nil.
func (s Search) PolledLives(ctx context.Context) (lives map[*source.Outbox]PolledLife, gap *missing.Gap, err error) {
	sql, err := s.source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return nil, nil, err
	}
	defer source.CloseSQL(ctx, sql)
	lives = map[*source.Outbox]PolledLife{}
	for _, o := range s.source.Kept() {
		past, err := s.polledLife(ctx, sql, o)
		if err != nil {
			return nil, nil, err
		}
		lives[o] = past
		if past.loss == (missing.Loss{}) {
			continue
		}
		gap = missing.Gap{Why: missing.EventsWithoutRecords, Losses: map[string]missing.Loss{o.StreamName: past.loss}}.With(gap)
		if past.Life == Wiped {
			gap.Why = missing.MarksWithoutMessages
		}
	}
	return lives, gap, nil
}

func (s Search) polledLife(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (past PolledLife, err error) {
	t, err := o.Fitting(ctx, sql)
	if t == nil || !t.Has(t.MarkColumn()) {
		return past, err
	}
	own, err := outboxsql.MadeByMigrate(ctx, sql, t.Name)
	if err != nil {
		return past, err
	}
	marked, err := anyRow(ctx, sql, t, t.Done()) // before the stream is read, because another instance marks rows only after it has stored them
	if err != nil {
		return past, fmt.Errorf("look for marked rows of %s: %w", t.Name, err)
	}
	found, err := s.newTracer().read(ctx, o.StreamName)
	if err != nil {
		return past, err
	}
	bucket, err := s.streamInfo(ctx, publish.ParkedStream)
	if err != nil {
		return past, err
	}
	first, last := found.span(s.sourceName())
	past.Life = Judge(Facts{
		Events:     !last.stored.IsZero(),
		BucketKept: bucket != nil && bucket.Created.Before(last.stored),
		OwnMarks:   own && marked,
		Trimmed:    found.trimmed,
	})
	if past.Life != Published {
		followsSlot := !last.committed.IsZero()
		past.TakesOver = !own && !found.trimmed && !followsSlot
		past.loss.Whole = past.Life == Wiped
		return past, nil
	}
	past.TakesOver = !own
	past.Began.At = first.stored
	events := found.byName[s.nameOf(o)]
	for _, e := range events[:min(len(events), 1000)] { // only the events of one aggregate are in order
		past.Began.IDs = append(past.Began.IDs, event.KeyID(e.key))
	}
	if marked {
		past.loss = missing.Loss{Since: last.stored, Whole: own && !found.trimmed}
	}
	return past, nil
}
