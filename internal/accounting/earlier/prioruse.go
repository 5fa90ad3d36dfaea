package earlier

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/samestream"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// GapOfEarlierSlot is for a source that has neither a slot nor a checkpoint. That looks like a first start, but both may have been lost. If
// a stream has an event of the source, the gap covers the rows since the newest one. If only boundaries are left, it covers all rows of
// their streams. Without either trace, the result is nil.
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
		if stored.Of != (outboxsql.Identity{}) || err != nil { // a damaged boundary also shows an earlier start
			recorded[o.StreamName] = missing.Loss{Whole: true}
		}
	}
	use := Classify(Traces{Events: !since.IsZero(), Records: len(recorded) > 0})
	switch {
	case use == Published:
		return &missing.Gap{Why: missing.HistoryLost, Since: since}, nil
	case use.IsProven():
		return &missing.Gap{Why: missing.HistoryLost, Losses: recorded}, nil
	}
	return nil, nil
}

// PriorUseInNATS returns whether a source without a checkpoint has run before. It reads only NATS, and returns the first that applies:
//
//   - Published: a stream has an event of the source.
//   - Recorded: the source has an id record.
//   - Unknown: a stream has removed messages, or is too long to be searched completely.
//   - None: the source is new, as far as NATS can show.
func (s Search) PriorUseInNATS(ctx context.Context) (PriorUse, error) {
	ids, err := s.records.ReadIDs(ctx)
	if err != nil {
		return Unknown, err
	}

	traces := Traces{Records: ids.Exist()}
	streams := s.newTracer()
	for _, o := range s.source.All() {
		found, err := streams.read(ctx, o.StreamName)
		if err != nil {
			return Unknown, err
		}
		_, last := found.firstAndLast(s.sourceName())
		traces.Events = traces.Events || !last.stored.IsZero()
		// The search has not read the whole stream if that is very long. An unread message may be an event of the source, so finding none
		// proves as little as in a stream that has removed messages.
		traces.Trimmed = traces.Trimmed || found.trimmed || found.partial
	}
	return Classify(traces), nil
}

// PolledUse says whether an outbox was published before, and who has marked its rows. It is for a polling source without a record in NATS.
type PolledUse struct {
	PriorUse PriorUse
	// TakesOver is set if some marks in the table may be another relay's. If the stream also has events of this source, Began describes the
	// oldest of these events. Rows that were marked from there on count as this source's.
	TakesOver bool
	Began     outboxsql.Beginning
	// AllPending is set if the table was seen to have only pending rows, so that its takeover is empty. False proves nothing.
	AllPending bool

	// loss describes the messages that the stream may have lost, although their rows are marked. It is zero if there is no sign of that.
	loss missing.Loss
}

// PolledUses is for a polling source that NATS has no record of: it is new, or NATS has lost its data. It returns the PolledUse of each
// outbox that keeps its rows, fits its mapping and has a mark column. gap covers the streams that may lack messages of marked rows, and is nil if there are none.
//
// Both results are nil if another instance has begun to poll meanwhile. Its fresh events and marks would look like the remains of a loss,
// and it has already recorded what it found.
func (s Search) PolledUses(ctx context.Context) (uses map[*source.Outbox]PolledUse, gap *missing.Gap, err error) {
	sql, err := s.source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return nil, nil, err
	}
	defer source.CloseSQL(ctx, sql)

	// Read the marks before the streams. Another instance marks a row only after it has stored it, so in this order a fresh mark never
	// seems to lack its message.
	all, err := s.describeMarks(ctx, sql, s.source.Kept())
	if err == nil {
		err = readAhead(ctx, sql, all, true)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, m := range all {
		if _, err := m.hasMarked(ctx, sql); err != nil {
			return nil, nil, fmt.Errorf("look for marked rows of %s: %w", m.table.Name, err)
		}
	}

	uses = map[*source.Outbox]PolledUse{}
	streams := s.newTracer()
	for _, m := range all {
		o := m.outbox
		result, err := s.readPolledUse(ctx, streams, m)
		if err != nil {
			return nil, nil, err
		}
		uses[o] = result
		if result.loss == (missing.Loss{}) {
			continue
		}
		gap = missing.Gap{Why: missing.EventsWithoutRecords, Losses: map[string]missing.Loss{o.StreamName: result.loss}}.With(gap)
		if result.PriorUse == Wiped {
			gap.Why = missing.MarksWithoutMessages
		}
	}

	// Check once more that no instance has begun to poll. An instance writes that record before its first event and its first mark. So if
	// the record is still absent now, the traces that were read above are not from a running instance.
	if first, err := s.records.NeverPolled(ctx); err != nil || !first {
		return nil, nil, err
	}
	return uses, gap, nil
}

// mostFirstIDs is how many of an outbox's oldest events are used to find the first row that this source has published. One is not enough:
// events of different aggregates can overtake each other, so the first event need not be that of the first row.
const mostFirstIDs = 1000

// firstIDs returns the ids of the rows of an outbox's oldest events.
func firstIDs(events []trace) (ids []string) {
	for _, e := range events[:min(len(events), mostFirstIDs)] {
		ids = append(ids, event.KeyID(e.key))
	}
	return ids
}

// readPolledUse compares the marks of an outbox with its stream. In a table that tidegate migrate has made, all marks count as tidegate's.
// In any other, they may be a former relay's. The caller has called m.hasMarked.
func (s Search) readPolledUse(ctx context.Context, streams tracer, m *marks) (result PolledUse, err error) {
	o := m.outbox
	result.AllPending = m.allPending

	found, err := streams.read(ctx, o.StreamName)
	if err != nil {
		return result, err
	}
	bucket, err := streams.info(ctx, publish.ParkedStream)
	if err != nil {
		return result, err
	}
	first, last := found.firstAndLast(s.sourceName())
	result.PriorUse = Classify(Traces{
		Events:     !last.stored.IsZero(),
		BucketKept: bucket != nil && samestream.Of(bucket).Began().Before(last.stored),
		OwnMarks:   m.madeByMigrate && *m.marked,
		Trimmed:    found.trimmed,
	})

	if result.PriorUse != Published {
		followsSlot := !last.committed.IsZero()
		result.TakesOver = !m.madeByMigrate && !found.trimmed && !followsSlot
		result.loss.Whole = result.PriorUse == Wiped
		return result, nil
	}

	// The stream has events of this source, but NATS has lost its records. It may have lost the messages after the last event too, so
	// marked rows since then may be missing.
	result.TakesOver = !m.madeByMigrate
	result.Began = outboxsql.Beginning{At: first.stored, IDs: firstIDs(found.byName[s.nameOf(o)])}
	if *m.marked {
		result.loss = missing.Loss{Since: last.stored, Whole: m.madeByMigrate && !found.trimmed}
	}
	return result, nil
}
