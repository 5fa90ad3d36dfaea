package poller

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestRowsBeforeAnInterruptedBatchNeedNoSearchAndKeepItsRecord(t *testing.T) {
	record := batchRecord{Interrupted: &span{900, 41, 43}}
	for orderValue, want := range map[int64]uint64{40: noneSent, 41: 900} {
		_, b := batchOf(&row{orderValue: orderValue})
		if next, after := record.follow(b.read[0], 950, false, time.Now()); after != want || next.Interrupted == nil {
			t.Errorf("row %d: the stream is read after %d, and the interruption is %v", orderValue, after, next.Interrupted)
		}
	}
}

func TestUnreadRowsBehindReleasedOnesMayHaveLostTheirMarks(t *testing.T) {
	for cutShort, want := range map[bool]int64{false: math.MaxInt64, true: 2} {
		_, b := batchOf(&row{orderValue: 1, releasedAt: 8}, &row{orderValue: 2, releasedAt: 8})
		b.read[0].full = cutShort
		if got, _ := b.read[0].earliest(7); got != want {
			t.Errorf("the read is cut short: %t; the earliest row is %d", cutShort, got)
		}
	}
}

func TestNoBatchRecordIsWrittenAfterNATSHasLostData(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 1)
	for _, mapping := range []string{bySequence, byTime} {
		p := s.open(mapping)
		b := s.beginBatchByHand(p)
		write := func(end uint64) (err error) {
			if b.sql.ByID {
				_, err = p.records.writeRecordsByID(t.Context(), b, end)
			} else {
				_, err = p.records.writeRecords(t.Context(), b, end)
			}
			return err
		}

		s.must(write(900))
		if lost := (*publish.LostError)(nil); !errors.As(write(700), &lost) || lost.From != 701 || lost.To != 900 {
			t.Errorf("%s: the stream has shrunk, and the loss is %v", mapping, lost)
		}

		bucket, err := s.conn.JetStream().Stream(t.Context(), publish.ParkedStream)
		s.must(err)
		key := parking.PollKey("app", b.Table.Name, int(b.rows[0].part))
		s.must(bucket.Purge(t.Context(), jetstream.WithPurgeSubject("$KV."+publish.ParkedBucket+"."+key)))
		if err := write(900); !errors.Is(err, errRecordGone) {
			t.Errorf("%s: the record is gone, and the error is %v", mapping, err)
		}
		if err := p.records.narrow(t.Context(), b); !errors.Is(err, errRecordGone) {
			t.Errorf("%s: the record is gone, and narrowing it ends with %v", mapping, err)
		}
		s.must(p.db.rollback(t.Context()))
	}
}

func TestAnInterruptedBatchIsNoticedBehindRowsWithALowerText(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open("columns: {aggregate_id: key}, order_by: id")
	s.rows = 4
	s.insert("a", 1)
	s.insert("a", 1)
	s.lostBatch(p, 100)

	s.rows = 0
	s.insert("a", 1)
	s.insert("a", 1)
	s.drain(p, 1)
	s.wantStored(map[string][]int{"a": {5, 6, 1, 2}})
}
