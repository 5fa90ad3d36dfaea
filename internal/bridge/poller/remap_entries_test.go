package poller

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestANewMappingRewritesOnlyTheEntriesThatItOutdates(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 5)
	right := s.entryWithID(c, "1").RowIdentity
	s.exec("UPDATE outbox SET published_at = now() WHERE id = '5'")
	unchanged := map[string]*parking.Row{
		"it is right already":     s.entryWithID(c, "2"),
		"it is of another table":  s.changeEntry(c, "3", func(r *parking.Row) { r.Table, r.Hash = "public.other", 1 }),
		"it is discarded":         s.changeEntry(c, "4", func(r *parking.Row) { r.State, r.Hash = parking.Discarded, 1 }),
		"its row is marked since": s.changeEntry(c, "5", func(r *parking.Row) { r.Hash = 1 }),
	}
	s.changeEntry(c, "1", func(r *parking.Row) { r.RowIdentity = 99 })
	s.exec("INSERT INTO outbox (id, event_type, key, payload, created_at) SELECT id, 'reused', key, payload, created_at FROM outbox WHERE id = '1'")

	s.must(c.db.begin(t.Context()))
	s.must(c.parked.remap(t.Context(), c.tables[0]))

	if got := s.entryWithID(c, "1").RowIdentity; got != right {
		t.Errorf("the entry blocks from %d, want %d, the first row with its id", got, right)
	}
	for why, entry := range unchanged {
		if s.entryWithID(c, entry.ID).Revision != entry.Revision {
			t.Errorf("an entry was rewritten although %s", why)
		}
	}
}

// An interrupted change of the mapping leaves a row in the records of two partitions.
func TestARemappedRowIsSearchedFromItsEarliestRecord(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 10)
	c, ctx := s.open(bySequence), t.Context()
	outbox, r := c.tables[0], s.dueRows(c)[0]

	records, err := c.records.readRecords(ctx, outbox, everyPartition())
	s.must(err)
	var listed unpublished
	listed.add(r)
	const earliest = 10
	for part, record := range records {
		record.Stream = "OUTBOX"
		record.cover(earliest+uint64((part+partitions-r.part-1)%partitions), &listed)
		records[part] = record
	}
	s.must(c.records.putRecords(ctx, outbox, records))

	s.must(c.db.begin(ctx))
	s.must(c.records.remap(ctx, outbox))
	records, err = c.records.readRecords(ctx, outbox, []int32{r.part})
	s.must(err)
	if got := records[r.part].Interrupted; got == nil || got.After != earliest {
		t.Errorf("the interruption is %+v, want it after sequence %d", got, earliest)
	}
}
