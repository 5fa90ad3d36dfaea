package poller

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

func (s *stepped) recordedMapping(p *lead) mappingRecord {
	s.Helper()
	r, version, err := p.tables[0].mappingKey().Read(s.Context(), s.conn)
	s.must(err)
	r.Version = version
	return r
}

func TestAMappingIsReplacedOnlyIfNoInstanceAnswersInTime(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	asker, running := s.open(byTime), s.open(bySequence)
	wanted, inUse := asker.tables[0], running.tables[0]
	ask := func(hasWaited time.Duration) mappingRecord {
		wanted.checkedAt, wanted.askedAt = time.Time{}, time.Now().Add(-hasWaited)
		if hasWaited == 0 {
			wanted.askedAt = time.Now().Add(time.Hour) // however slow this test is
		}
		s.must(asker.chores.checkMapping(t.Context(), wanted, asker.chores.idsOnce(t.Context())))
		return s.recordedMapping(running)
	}

	first := ask(0)
	if !first.Asked || first.Mapping != inUse.mapping || wanted.as.Table != "" {
		t.Fatalf("after the question, the record is %+v, and the ids are %+v", first, wanted.as)
	}
	if again := ask(0); again.Revision != first.Revision || wanted.askedAt.Before(time.Now()) {
		t.Fatalf("during the wait, the record becomes %+v, or the wait begins anew", again)
	}
	wanted.asked = 0
	if again := ask(0); again.Revision != first.Revision {
		t.Fatal("a second instance that asks rewrites the record, which the first one takes for an answer")
	}

	wanted.recordMark(t.Context(), polled.SeenMark{HadDone: true})
	if got := s.recordedMapping(running); got.Mark != first.Mark {
		t.Fatalf("an instance that may not publish has recorded the mark %+v", got.Mark)
	}

	s.insert("a", 1)
	inUse.checkedAt = time.Time{}
	s.batch(running, 10)
	s.must(inUse.agree(t.Context()))
	if s.recordedMapping(running).Asked {
		t.Fatal("an instance that is busy with batches does not answer")
	}
	if got := ask(time.Hour); got.Mapping != inUse.mapping {
		t.Fatal("the mapping is replaced despite an answer")
	}

	if err := inUse.putMapping(t.Context(), &first); !errors.Is(err, publish.ErrChanged) || unlessChanged(err) != nil || !inUse.agreed {
		t.Fatalf("a write that comes too late ends with %v; the instance may publish: %t", err, inUse.agreed)
	}

	if got := ask(time.Hour); got.Mapping != wanted.mapping || wanted.as.Table == "" {
		t.Fatalf("without an answer, the record is %+v, and the ids are %+v", got, wanted.as)
	}
	s.insert("a", 1)
	s.batch(running, 10)
	s.wantStored(map[string][]int{"a": {1}})

	// A damaged record pauses the outbox, and does not end the session.
	_, err := s.conn.Put(t.Context(), wanted.mappingKey().Key, []byte("damaged"), s.recordedMapping(asker).Revision)
	s.must(err)
	wanted.checkedAt = time.Time{}
	noIDs := func() (ids records.IDs, err error) { return ids, errors.New("the ids are read") }
	damage := asker.chores.checkMapping(t.Context(), wanted, noIDs)
	if !kvrecord.StopsOneOutbox(damage) {
		t.Fatalf("the check of a damaged record ends with %v", damage)
	}
	s.must(asker.contain(t.Context(), wanted, damage))
	s.must(asker.chores.checkMapping(t.Context(), wanted, noIDs))
	if !wanted.paused {
		t.Error("the outbox is not paused")
	}
}

func TestWhichMappingMayBeRecordedWithoutAdaptingRecords(t *testing.T) {
	for name, c := range map[string]struct{ byID, mapsColumns, want bool }{
		"that of the first releases": {want: true},
		"another order":              {byID: true},
		"other columns":              {mapsColumns: true},
	} {
		_, b := batchOf()
		b.sql.ByID = c.byID
		if c.mapsColumns {
			b.Table.Fields = map[string]event.Field{"aggregate_id": {Column: "key"}}
		}
		if got := b.hasOriginalMapping(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
