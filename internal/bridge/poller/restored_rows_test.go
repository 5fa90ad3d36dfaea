package poller

import (
	"testing"
	"time"
)

// ageRecords does to the batch records what two minutes of batches would: it moves Former to the end of the stream.
func (s *stepped) ageRecords(p *lead) {
	s.Helper()
	all, err := p.records.readRecords(s.Context(), p.tables[0], everyPartition())
	s.must(err)
	end := uint64(len(s.messages()))
	for part, r := range all {
		r.Former, r.Recent, r.At = end, end, time.Now()
		all[part] = r
	}
	s.must(p.records.putRecords(s.Context(), p.tables[0], all))
}

// searchedFrom returns the stream sequence after which the last batch of an instance has searched.
func (s *stepped) searchedFrom(p *lead) uint64 {
	s.Helper()
	for _, r := range p.records.known {
		if r.Interrupted != nil {
			return r.Interrupted.After
		}
	}
	s.Fatal("no batch has searched the stream")
	return 0
}

// The backup has rows 2 to 6 as pending, which need several batches. It lacks rows 7 and 8.
func TestRowsThatARestoreHasMadePendingAreNotSentAgain(t *testing.T) {
	t.Parallel()
	const withUUIDs = "ALTER TABLE outbox ADD uuid uuid DEFAULT gen_random_uuid()"
	for name, c := range map[string]struct{ mapping, setup string }{
		"by sequence":    {mapping: bySequence},
		"by time":        {mapping: byTime},
		"by due time":    {mapping: byDueTime},
		"by a JSON path": {mapping: byJSONPath},
		"without a time": {`columns: {aggregate_id: key, id: uuid, created_at: ""}, order_by: seq`, withUUIDs},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStepped(t)
			s.exec(c.setup)
			p := s.open(c.mapping)
			for range 8 {
				s.insert("a", 10)
				s.drain(p, 1)
			}
			s.ageRecords(p)
			s.exec("UPDATE outbox SET published_at = NULL WHERE seq > 1; DELETE FROM outbox WHERE seq > 6")
			s.insert("a", 10)

			s.batch(s.open(c.mapping), 2)
			s.drain(s.open(c.mapping), 2) // another instance knows only the record
			s.wantStored(map[string][]int{"a": {1, 2, 3, 4, 5, 6, 7, 8, 9}})
			if left := s.pending(); len(left) > 0 {
				t.Errorf("the rows %v are not marked", left)
			}
		})
	}
}

// Each of these rows lies below the batch record at a restart, and was never published.
func TestTheSearchForRestoredRowsGoesNoFurtherThanItMust(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ mapping, change string }{
		"a late commit":            {bySequence, "created_at = now() + interval '2 min'"}, // so the messages are older by more than the slack
		"an id that is used again": {bySequenceAlone, "created_at = '2020-01-01'"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStepped(t)
			p := s.open(c.mapping)
			s.insert("a", 10)
			s.insert("a", 10)
			s.drain(p, 10)
			s.ageRecords(p)
			s.exec("UPDATE outbox SET seq = 0, "+c.change+" WHERE seq = $1", s.insert("a", 10))

			p = s.open(c.mapping)
			s.batch(p, 10)
			if from := s.searchedFrom(p); from != 2 {
				t.Errorf("the stream is searched after sequence %d, want 2", from)
			}
			s.wantStored(map[string][]int{"a": {1, 2, 3}})
		})
	}
}
