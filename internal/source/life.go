package source

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/earlier"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// GapOfEarlierSlot is for a source that has neither a slot nor a checkpoint. It returns the rows that an earlier slot may have left
// unpublished, or nil if there is no trace of one.
func (r Records) GapOfEarlierSlot(ctx context.Context) (*missing.Gap, error) {
	since, err := r.LastPublished(ctx)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	recorded := map[string]missing.Loss{}
	for _, o := range r.source.Kept() {
		stored, err := r.ReadBoundary(ctx, o)
		if err != nil {
			return nil, err
		}
		if stored.Of != (outboxsql.Identity{}) {
			recorded[o.StreamName] = missing.Loss{Whole: true}
		}
	}
	life := earlier.Judge(earlier.Facts{Events: !since.IsZero(), Records: len(recorded) > 0})
	switch {
	case life == earlier.Published:
		return &missing.Gap{Why: HistoryLost, Since: since}, nil
	case life.IsProven():
		return &missing.Gap{Why: HistoryLost, Losses: recorded}, nil
	}
	return nil, nil
}

// LifeInNATS judges a source that has no checkpoint by its streams and its id records.
func (r Records) LifeInNATS(ctx context.Context) (earlier.Life, error) {
	ids, err := r.readIDs(ctx)
	if err != nil {
		return earlier.Unknown, err
	}
	facts := earlier.Facts{Records: len(ids.byTable) > 0}
	streams := r.newTracer()
	for _, o := range r.source.All() {
		found, err := streams.read(ctx, o.StreamName)
		if err != nil {
			return earlier.Unknown, err
		}
		_, last := found.span(r.sourceName())
		facts.Events = facts.Events || !last.stored.IsZero()
		facts.Trimmed = facts.Trimmed || found.trimmed || found.partial
	}
	return earlier.Judge(facts), nil
}

// PolledLife is the past of an outbox whose polling source NATS has no record of.
type PolledLife struct {
	Life earlier.Life
	// TakesOver is set if another relay may have marked rows. Began then says where the source's own marks begin, if it has any.
	TakesOver bool
	Began     outboxsql.Beginning

	// loss is zero unless the stream may lack marked rows.
	loss missing.Loss
}

// eventsWithoutRecords is why a polling source doubts a stream that has outlived the bucket of parked rows.
const eventsWithoutRecords = "NATS has events of this source, but has lost the record of how many"

// PolledLives is for a polling source that NATS has no record of. It returns the past of each outbox that has a mark, and the gap
// that follows from them, or nil.
func (r Records) PolledLives(ctx context.Context) (lives map[*Outbox]PolledLife, gap *missing.Gap, err error) {
	sql, err := slot.ConnectSQL(ctx, r.source.Slot, "takeover")
	if err != nil {
		return nil, nil, err
	}
	defer CloseSQL(ctx, sql)
	lives = map[*Outbox]PolledLife{}
	for _, o := range r.source.Kept() {
		past, err := r.polledLife(ctx, sql, o)
		if err != nil {
			return nil, nil, err
		}
		lives[o] = past
		if past.loss == (missing.Loss{}) {
			continue
		}
		gap = missing.Gap{Why: eventsWithoutRecords, Losses: map[string]missing.Loss{o.StreamName: past.loss}}.With(gap)
		if past.Life == earlier.Wiped {
			gap.Why = MarksWithoutMessages
		}
	}
	return lives, gap, nil
}

func (r Records) polledLife(ctx context.Context, sql *pgx.Conn, o *Outbox) (past PolledLife, err error) {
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
	found, err := r.newTracer().read(ctx, o.StreamName)
	if err != nil {
		return past, err
	}
	bucket, err := r.streamInfo(ctx, publish.ParkedStream)
	if err != nil {
		return past, err
	}
	first, last := found.span(r.sourceName())
	past.Life = earlier.Judge(earlier.Facts{
		Events:     !last.stored.IsZero(),
		BucketKept: bucket != nil && bucket.Created.Before(last.stored),
		OwnMarks:   own && marked,
		Trimmed:    found.trimmed,
	})
	if past.Life != earlier.Published {
		followsSlot := !last.committed.IsZero()
		past.TakesOver = !own && !found.trimmed && !followsSlot
		past.loss.Whole = past.Life == earlier.Wiped
		return past, nil
	}
	past.TakesOver = !own
	past.Began.At = first.stored
	events := found.byName[r.nameOf(o)]
	for _, e := range events[:min(len(events), 1000)] { // only the events of one aggregate are in order
		past.Began.IDs = append(past.Began.IDs, event.KeyID(e.key))
	}
	if marked {
		past.loss = missing.Loss{Since: last.stored, Whole: own && !found.trimmed}
	}
	return past, nil
}

// IsFromMarks reports whether PolledLives has found the gap.
func (g *OpenGap) IsFromMarks() bool {
	return g.Why == MarksWithoutMessages || g.Why == eventsWithoutRecords
}
