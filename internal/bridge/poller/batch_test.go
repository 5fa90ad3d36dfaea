package poller

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// batchOf returns a batch that has read rows of a work queue, and a poller that has no connections.
func batchOf(rows ...*row) (*worker, *batch) {
	outbox := &source.Outbox{Table: &event.Table{Name: "public.outbox"}, StreamName: "S", Stream: &publish.Stream{Name: "S", Retention: jetstream.WorkQueuePolicy}}
	b := &batch{table: &table{Outbox: outbox, sql: &outboxsql.Polling{}}, rows: rows, read: map[int32]*unpublished{}}
	for _, r := range rows {
		r.Row = &inflight.Row{}
		if b.read[r.part] == nil {
			b.read[r.part] = &unpublished{}
		}
		b.read[r.part].add(r)
	}
	r := &instance.Resources{Source: &source.Source{}, Config: &config.Config{}}
	r.Config.Publish.MaxInFlightBytes = workers << 20
	b.res = r
	return (&session{}).newWorker(r, nil), b
}

func TestAPartitionThatHasUsedItsShareMayHaveMoreRows(t *testing.T) {
	_, b := batchOf(&row{part: 1}, &row{part: 1}, &row{part: 2})
	b.limit = 4
	b.noteUnread(2, false)
	if !b.read[1].full || b.read[2].full || !b.more {
		t.Errorf("partition 1 may have more: %v; partition 2: %v; the batch: %v", b.read[1].full, b.read[2].full, b.more)
	}
}

func TestLaterRowsOfItsAggregateAreHeldBackWithARow(t *testing.T) {
	_, b := batchOf(&row{aggregate: 1}, &row{aggregate: 1, id: 7}, &row{aggregate: 2}, &row{aggregate: 1})
	for _, r := range b.rows {
		r.finished = true
	}
	b.holdBack(func(r *row) bool { return r.id == 7 })
	for i, want := range []bool{true, false, true, false} {
		if b.rows[i].finished != want {
			t.Errorf("row %d is finished: %v", i, !want)
		}
	}
}

func TestABatchRecordKeepsARowOfWhichOnlyTheDepartureIsStored(t *testing.T) {
	p, b := batchOf(&row{id: 1, finished: true}, &row{id: 2}, &row{id: 3})
	b.rows[1].Pub.Begun = true
	p.sender.free(b.rows)
	if got := b.withMessages(0).ids; !slices.Equal(got, []int64{1, 2}) {
		t.Errorf("the record keeps the rows %v", got)
	}
}

// An interrupted batch has read rows 1 and 2 of one aggregate. The stream has only message 5, of row 2.
func TestWhenARowCountsAsConsumed(t *testing.T) {
	for name, c := range map[string]struct {
		lostUpTo     uint64
		reused, want bool
	}{
		"the later message shows that it was stored": {lostUpTo: 4, want: true},
		"that message is from before a loss":         {lostUpTo: 5},
		"another event has had its id":               {reused: true},
	} {
		p, b := batchOf(&row{id: 1, reused: c.reused}, &row{id: 2, message: &publish.Message{Seq: 5}})
		var interrupted batchRecord
		interrupted.cover(0, b.read[0])
		p.records.known = map[string]savedRecord{p.records.key(b.table, 0): {batchRecord: batchRecord{Seen: interrupted.IDs}}}
		p.sender.streams = &Streams{byName: map[string]*watchedStream{"S": {own: streamRecord{LostUpTo: c.lostUpTo}}}}
		if err := p.sender.classifyOvertaken(t.Context(), b); err != nil || b.rows[0].removed != c.want {
			t.Errorf("%s: got %v, %v", name, b.rows[0].removed, err)
		}
	}
}

func TestWhereTheStreamIsReadBeforeABatch(t *testing.T) {
	var record batchRecord
	for _, step := range []struct {
		name        string
		first, last int64
		at          time.Duration
		end         uint64
		interrupted bool
		want        uint64
	}{
		{"a first batch", 41, 43, 0, 900, false, noneSent},
		{"after an interruption", 41, 43, 0, 950, true, 900},
		{"after a second one", 41, 42, 0, 980, true, 900},
		{"before the last row of the interrupted batch", 43, 44, 0, 985, false, 900},
		{"beyond that row", 45, 46, lostCommits / 2, 990, false, noneSent},
		{"a minute after the first batch", 47, 48, lostCommits, 995, false, noneSent},
		{"after a failover has lost half a minute of marks", 45, 48, lostCommits, 999, true, 900},
	} {
		rows := &unpublished{full: true}
		rows.add(&row{orderValue: step.first, id: step.first})
		rows.add(&row{orderValue: step.last, id: step.last})
		var after uint64
		if record, after = record.follow(rows, step.end, step.interrupted, time.Unix(1, 0).Add(step.at)); after != step.want {
			t.Errorf("%s: the stream is read after %d, want %d", step.name, after, step.want)
		}
	}
}

func TestABatchReadsNoRowFromTheFirstParkedOneOfItsAggregate(t *testing.T) {
	_, b := batchOf()
	parked := parkedRows{rows: map[string]*parking.Row{
		"a": {Table: "public.outbox", State: parking.Parked, Hash: 1, RowIdentity: 9},
		"b": {Table: "public.outbox", State: parking.Parked, Hash: 1, RowIdentity: 7},
		"c": {Table: "public.outbox", State: parking.Discarded, Hash: 2},
		"d": {Table: "public.other", State: parking.Parked, Hash: 3},
	}}
	if got := parked.blocked(b.table).from; !maps.Equal(got, map[int64]int64{1: 7}) {
		t.Errorf("the aggregates are blocked from %v", got)
	}
}

// The records are written at the same time, and any may be the last.
func TestOneInterruptedPartitionDecidesFromWhereTheStreamIsRead(t *testing.T) {
	s := newStepped(t)
	undated := s.open(bySequenceAlone).tables[0].described // so only the records decide
	p, _ := batchOf()
	p.res.Conn = s.conn
	p.res.Config.Source.Name = "app"
	for attempt, partitions := range []int32{1, 16, 32, 64} {
		var rows []*row
		for part := range partitions {
			rows = append(rows, &row{part: part, id: 1, orderValue: int64(-attempt)})
		}
		_, b := batchOf(rows...)
		b.described = undated
		after, err := p.records.writeRecords(t.Context(), b, uint64(900+attempt))
		if err != nil || attempt > 0 && after != 900 {
			t.Errorf("with %d partitions, the stream is read after %d; error %v", partitions, after, err)
		}
	}
}

func TestATextOrderShowsThatABatchWasPassedOnlyByItsOwnRecord(t *testing.T) {
	for _, c := range []struct {
		before, now string
		revision    uint64
		want        bool
	}{
		{"a", "b", 7, true},
		{"a", "b", 8, false},
		{"b", "b", 7, false},
		{"a", "B", 7, false},
		{"", "b", 7, false},
		{"ä", "€", 7, false},
	} {
		known := savedRecord{lastText: c.before}
		known.Revision = 7
		rows := &unpublished{lastText: c.now}
		if rows.endsAfterText(&known, c.revision) != c.want {
			t.Errorf("%+v", c)
		}
		if known.coverPreviousBatch(); rows.endsAfterText(&known, c.revision) {
			t.Errorf("%+v: also after the record has gone back to other rows", c)
		}
	}
}
