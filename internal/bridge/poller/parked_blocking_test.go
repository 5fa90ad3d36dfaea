package poller

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAnAggregateWaitsFromItsFirstBlockedRow(t *testing.T) {
	_, b := batchOf()
	b.unkept = map[int64]unkeptRow{1: {orderValue: 5}, 2: {orderValue: 9}}
	known := parkedRows{rows: map[string]*parking.Row{
		"a": {State: parking.Parked, Table: "public.outbox", Hash: 1, RowIdentity: 7},
		"b": {State: parking.Parked, Table: "public.outbox", Hash: 2, RowIdentity: 7},
		"c": {State: parking.Parked, Table: "public.other", Hash: 3, RowIdentity: 3},
	}}

	blocked := known.blocked(b.table)
	for aggregate, first := range map[int64]int64{1: 5, 2: 7} {
		if blocked.has(&row{aggregate: aggregate, orderValue: first - 1}) || !blocked.has(&row{aggregate: aggregate, orderValue: first}) {
			t.Errorf("aggregate %d waits from %d, want %d", aggregate, blocked.from[aggregate], first)
		}
	}
	if blocked.has(&row{aggregate: 3, orderValue: 3}) || known.isParked(b.table, 3) {
		t.Error("a parked row of another table counts for this one")
	}
}

// A retry needs a batch, so it could never make room if publishing stayed paused.
func TestARetryEndsThePauseAtMaxParkedRows(t *testing.T) {
	for second, pauses := range map[parking.State]bool{parking.Parked: true, parking.Discarded: true, parking.Waiting: false} {
		w, _ := batchOf()
		w.res.Config.Park.MaxRows = 1
		w.parked.rows = map[string]*parking.Row{"a": {State: parking.Parked}, "b": {State: second}}
		if got := w.parked.pausesBatches(); got != pauses {
			t.Errorf("with a second row that is %s, publishing pauses: %t", second, got)
		}
	}
}

// withParkedRows returns a poller that has parked the rows 1 to n. Each has an aggregate of its own, which is named after it.
func withParkedRows(t *testing.T, mapping string, n int) (*stepped, *lead) {
	t.Helper()
	s := newStepped(t)
	for i := range n {
		s.insert(string(rune('1'+i)), 2000)
	}
	c := s.open(mapping)
	for range n {
		s.batch(c, 100)
	}
	if len(c.parked.rows) != n {
		t.Fatalf("%d rows are parked, want %d", len(c.parked.rows), n)
	}
	return s, c
}

// entryWithID returns what a poller knows of a parked row, after it has read the bucket. It is nil if the row has no entry.
func (s *stepped) entryWithID(c *lead, id string) *parking.Row {
	s.Helper()
	_, err := c.parked.refresh(s.Context())
	s.must(err)
	for _, entry := range c.parked.rows {
		if entry.ID == id {
			return entry
		}
	}
	return nil
}

// changeEntry changes the entry of a parked row in the bucket, and returns the new one.
func (s *stepped) changeEntry(c *lead, id string, change func(*parking.Row)) *parking.Row {
	s.Helper()
	s.must(c.parked.amend(s.Context(), s.entryWithID(c, id), change))
	return s.entryWithID(c, id)
}

func TestOnlyTheEntriesOfUnfinishedRowsBlock(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 2)
	ctx := t.Context()

	// This key lies among those of the rows, but is none.
	last, err := s.conn.Put(ctx, parking.Format1Key("app"), nil, 0)
	s.must(err)
	open := s.entryWithID(c, "2")
	if c.parked.seen != last || len(c.parked.rows) != 2 {
		t.Fatalf("the bucket is read up to %d of %d, and has %d rows", c.parked.seen, last, len(c.parked.rows))
	}

	s.must(new(parking.Settled).Advance(ctx, s.conn, "app", last, []uint64{open.Revision}))
	s.must(c.parked.load(ctx))
	if len(c.parked.rows) != 1 || c.parked.rows[open.Name] == nil {
		t.Errorf("after row 1 was settled, a new session has %v", c.parked.rows)
	}

	// A batch that could not store the row must not release it.
	waiting := s.changeEntry(c, "2", func(r *parking.Row) { r.State = parking.Waiting })
	s.must(c.sender.recordReleased(ctx, &batch{rows: []*row{{parked: waiting}}}))
	if s.entryWithID(c, "2") == nil {
		t.Error("a row that is not stored was released")
	}
}

func TestAFullBucketKeepsNoFirstRowFromBeingParked(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	c, ctx := s.open(byJSONPath), t.Context()
	s.insert("a", 10)

	bucket, err := s.conn.JetStream().Stream(ctx, publish.ParkedStream)
	s.must(err)
	settings := bucket.CachedInfo().Config
	settings.MaxBytes, settings.Discard = 1<<20, jetstream.DiscardNew
	_, err = s.conn.JetStream().UpdateStream(ctx, settings)
	s.must(err)
	c.parked.room.Refresh(ctx, c.res, nil)
	c.parked.room.Add(settings.MaxBytes)

	// The row is itself a repair, so its retry must be marked as one too.
	r := s.dueRows(c)[0]
	r.Event.Late, r.Unpublishable = event.LateRepair, errors.New("too large")
	c.sender.batch = &batch{table: c.tables[0]}
	c.sender.park(r, time.Now())
	s.must(c.sender.send(ctx))
	if entry := s.entryWithID(c, "1"); entry == nil || entry.Late != event.LateRepair {
		t.Errorf("the entry is %+v", entry)
	}
}

// dueRows returns the unpublished rows, with their messages.
func (s *stepped) dueRows(c *lead) []*row {
	s.Helper()
	t := c.tables[0]
	t.limit = 10 * partitions
	b := &batch{table: t, read: map[int32]*unpublished{}}
	s.must(c.db.begin(s.Context()))
	s.must(b.fill(s.Context(), everyPartition(), new(parkedRows), c.budget))
	s.must(c.db.rollback(s.Context()))
	n, _ := instance.ChunkSize(b.items)
	_, err := c.sender.preparer.Prepare(s.Context(), b.items[:n])
	s.must(err)
	return b.rows
}
