package poller

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhenAPollerReadsAgainAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		batch outcome
		want  bool
	}{
		"it rests if the outbox is empty":                {outcome{}, false},
		"it rests after the last rows":                   {outcome{read: 5, finished: 5}, false},
		"it goes on if its partitions have more rows":    {outcome{read: 5, finished: 5, moreRows: true}, true},
		"it goes on if other partitions may have rows":   {outcome{read: 5, finished: 5, morePartitions: true}, true},
		"it rests if no row could be published":          {outcome{read: 5, moreRows: true, morePartitions: true}, false},
		"it rests if the stream has become full":         {outcome{read: 5, finished: 2, moreRows: true, streamFull: true}, false},
		"it goes on if it has only skipped blocked rows": {outcome{moreRows: true}, true},
		"it goes on after a refused atomic batch":        {outcome{read: 5, atomicRefused: true}, true},
		"it goes on if the time was up":                  {outcome{read: 5, timeIsUp: true}, true},
		"it goes on if others took its partitions":       {outcome{outrun: true}, true},
		"it goes on if parked rows were released":        {outcome{released: true}, true},
	} {
		if got := c.batch.pollAgainAtOnce(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestWhenALaterRowProvesAnEarlierOne(t *testing.T) {
	for name, c := range map[string]struct {
		rank, storedRank int
		reused, want     bool
	}{
		"a row that was read before a stored one was stored": {rank: 1, storedRank: 2, want: true},
		"a row that was read after it was committed late":    {rank: 3, storedRank: 2},
		"a row that no batch has read was not sent":          {storedRank: 2},
		"without a stored row there is no proof":             {rank: 1},
		"the rank of a reused id is no proof":                {rank: 1, storedRank: 2, reused: true},
	} {
		if got := wasStoredBefore(c.rank, c.storedRank, c.reused); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestWhenRowsSuggestLostCommits(t *testing.T) {
	record := savedRecord{Version: kvrecord.Version{Revision: 7}, batchRecord: batchRecord{span: span{First: 10}, TopSecondOrderValue: 50, Rows: pack([]int64{1})}}
	for name, c := range map[string]struct {
		first row
		want  bool
	}{
		"a row before the last batch may have lost its mark": {row{orderValue: 9}, true},
		"a later row is new": {row{orderValue: 11}, false},
		"an older row with the same order value may have lost it": {row{orderValue: 10, secondOrderValue: 49}, true},
		"a younger row with the same order value is new":          {row{orderValue: 10, secondOrderValue: 51}, false},
		"a row that was released since was never marked":          {row{orderValue: 9, releasedAt: 8}, false},
	} {
		var rows unpublished
		rows.add(&c.first)
		if got := record.suggestsLostCommits(&rows); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}

		rows = unpublished{}
		rows.add(&row{orderValue: 5, secondOrderValue: 50, releasedAt: 8})
		rows.add(&c.first)
		if got := record.suggestsLostCommits(&rows); got != c.want {
			t.Errorf("%s, behind a released row: got %v", name, got)
		}
	}
}

func TestWhenAStreamRecordIsReplaced(t *testing.T) {
	at := func(seq uint64) streamRecord { return streamRecord{Mark: publish.Mark{Seq: seq}} }
	disputed := func(seq uint64) streamRecord { return streamRecord{Mark: publish.Mark{Seq: seq}, Disputed: true} }
	for name, c := range map[string]struct {
		own, stored streamRecord
		want        bool
	}{
		"a later acknowledgement is written":         {at(2), at(1), true},
		"the same one is not written again":          {at(2), at(2), false},
		"a loss is written even over a later record": {disputed(1), at(2), true},
		"the evidence of a loss is kept":             {at(2), disputed(1), false},
		"an empty record is never written":           {disputed(0), at(1), false},
	} {
		if got := c.own.shouldReplace(&c.stored); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
