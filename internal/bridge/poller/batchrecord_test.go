package poller

import (
	"math"
	"reflect"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

func TestAnAcceptedLossLeavesNoSequenceBeyondTheStream(t *testing.T) {
	at := func(seq uint64) batchRecord {
		return batchRecord{span: span{seq, 1, 2}, Former: seq, Recent: seq, Interrupted: &span{seq, 3, 4}, IDs: []byte("rows")}
	}
	for from, want := range map[uint64]uint64{900: 50, 20: 20} {
		record := at(from)
		if got := record.rewound(50); !reflect.DeepEqual(got, at(want)) {
			t.Errorf("from sequence %d: got %+v, interrupted %+v", from, got, got.Interrupted)
		}
	}
}

func TestABatchThatStoresNothingLeavesTheRowsOfThePreviousOne(t *testing.T) {
	previous := batchRecord{span: span{900, 1, 2}, FirstID: 3, LastSecondOrderValue: 4, IDs: []byte("ids"), Rows: []byte("rows")}
	saved := savedRecord{batchRecord: batchRecord{Whole: true}, replaced: previous}

	saved.coverPreviousBatch()

	if !reflect.DeepEqual(saved.batchRecord, previous) {
		t.Errorf("got %+v, want %+v", saved.batchRecord, previous)
	}
}

func TestWhenRowsCannotHaveBeenInAnInterruptedBatch(t *testing.T) {
	for name, c := range map[string]struct {
		second row
		last   int64
		want   bool
	}{
		"all rows are younger":          {row{id: 2, secondOrderValue: 51}, 9, true},
		"one is as old as the youngest": {row{id: 2, secondOrderValue: 50}, 9, false},
		"one is listed":                 {row{id: 7, secondOrderValue: 51}, 9, false},
		"the list was too long to keep": {row{id: 2, secondOrderValue: 51}, math.MaxInt64, false},
	} {
		record := batchRecord{Interrupted: &span{Last: c.last}, InterruptedSecondOrderValue: 50, Open: pack([]int64{5, 7})}
		_, b := batchOf(&row{id: 1, secondOrderValue: 60}, &c.second)
		if got := record.areNew(b.read[0]); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestABatchThatIsCutShortDoesNotCountAsWhole(t *testing.T) {
	for _, c := range []struct {
		limit                   int
		memoryFull, paged, want bool
	}{{9, false, false, true}, {2, false, false, false}, {9, true, false, false}, {9, false, true, false}} {
		_, b := batchOf(&row{part: 1}, &row{part: 2})
		b.sql.Whole = true
		b.limit, b.more = c.limit, c.paged
		b.noteUnread(partitions, c.memoryFull)

		for _, read := range b.read {
			var record batchRecord
			record.cover(0, read)
			if record.Whole != c.want {
				t.Errorf("%+v: got %t", c, record.Whole)
			}
		}
	}
}

func TestARecordThatIsTooLargeCoversEveryLaterRow(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p, b := batchOf()
	p.records.res = s.resources(byTime)
	ids := make([]byte, s.conn.MaxPayload())
	key := p.records.key(b.table, 0)

	_, err := p.records.putRecord(t.Context(), b.table, key, batchRecord{IDs: ids, Seen: ids, Open: ids, Interrupted: &span{900, 1, 2}}, kvrecord.Version{})
	s.must(err)

	got, err := p.records.getRecord(t.Context(), b.table, key)
	if err != nil || !reflect.DeepEqual(got.Interrupted, &span{900, 1, math.MaxInt64}) {
		t.Errorf("the interrupted rows are %+v, %v", got.Interrupted, err)
	}
}

func TestANarrowedRecordHasOnlyItsPartitionAndIsNotWhole(t *testing.T) {
	_, b := batchOf(&row{part: 1, id: 1, finished: true}, &row{part: 2, id: 2, finished: true}, &row{part: 2, id: 3})

	var record batchRecord
	record.cover(0, b.withMessages(2))

	if record.Whole || record.FirstID != 2 {
		t.Errorf("got %+v", record)
	}
}
