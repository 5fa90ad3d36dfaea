package poller

import (
	"errors"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// beginBatchByHand locks all partitions, and reads their rows. It publishes nothing, and leaves the transaction open.
func (s *stepped) beginBatchByHand(p *lead) *batch {
	s.Helper()
	t := p.tables[0]
	t.limit = 1000
	parts, _, err := t.takeLocks(s.Context(), t.beginBatch(), outboxsql.ClaimAll(t.Table.Name))
	s.must(err)
	_, limit := newTimeLimit(s.Context(), p.sender.whyOverdue)
	s.Cleanup(func() { limit.timer.Stop() })
	b := &batch{table: t, timeLimit: limit, read: map[int32]*unpublished{}, newest: map[aggregateName]*publish.Message{}}
	s.must(b.fill(s.Context(), parts, p.parked, p.budget))
	return b
}

// A batch has read two rows, and has published only the first. The application changes the table before the batch marks that.
func TestOnlyTheEventThatWasPublishedIsMarked(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	for name, c := range map[string]struct {
		change  string
		pending []string
		err     error
	}{
		"both rows are touched":          {"UPDATE outbox SET due = now()", []string{"2"}, nil},
		"the event is changed":           {"UPDATE outbox SET payload = '{}' WHERE id = '1'", []string{"1", "2"}, errUpdated},
		"an equal row has taken its id":  {"UPDATE outbox SET seq = seq + 100 WHERE id = '1'", []string{"2", "1"}, errUpdated},
		"the application has deleted it": {"DELETE FROM outbox WHERE id = '1'", []string{"2"}, nil},
	} {
		s.exec("DELETE FROM outbox")
		s.rows = 0
		s.insert("a", 1)
		s.insert("a", 1)
		b := s.beginBatchByHand(p)
		b.rows[0].finished = true
		s.exec(c.change)

		_, err := p.commit(t.Context(), b)
		if left := s.pending(); !errors.Is(err, c.err) || !slices.Equal(left, c.pending) {
			t.Errorf("%s: the pending rows are %v, and the error is %v", name, left, err)
		}
	}

	// The search for updated rows goes by four bytes of a hash, which these ids share.
	s.exec("DELETE FROM outbox")
	for _, id := range []int{40704, 122335} {
		s.rows = id - 1
		s.insert("a", 1)
	}
	b := s.beginBatchByHand(p)
	if uint32(b.rows[0].id) != uint32(b.rows[1].id) {
		t.Fatal("the hashes differ, so this test needs other ids")
	}
	b.rows[0].finished = true
	s.exec("UPDATE outbox SET due = now()")
	_, err := p.commit(t.Context(), b)
	if left := s.pending(); err != nil || !slices.Equal(left, []string{"122335"}) {
		t.Errorf("with a similar id, the pending rows are %v, and the error is %v", left, err)
	}
}
