package poller

import (
	"testing"
	"time"
)

func TestTheChoresNoticeChangesOfAnEmptyOutbox(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	outbox := p.tables[0]
	s.batch(p, 10)

	outbox.markStop.Store(&markStop{})
	s.batch(p, 10)
	if outbox.markStop.Load() != nil {
		t.Error("the marks are intact, and the outbox stays stopped")
	}

	var index string
	s.must(s.sql.QueryRow(t.Context(), "SELECT indexrelid::regclass::text FROM pg_index WHERE indrelid = 'outbox'::regclass").Scan(&index))
	s.exec("DROP INDEX " + index)
	outbox.indexAt = time.Now().Add(-indexEvery)
	s.batch(p, 10)
	if outbox.sql.Indexed {
		t.Error("the statements still rely on the dropped index")
	}

	// A limit of 0 would let no later batch read a row.
	p.budget.Add(p.res.Config.Publish.MaxInFlightBytes)
	if b := s.beginBatchByHand(p); b.limit == 0 {
		t.Error("an empty batch without memory has set the limit to 0")
	}
}
