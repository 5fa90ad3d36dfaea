package poller

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestListedRowsAreNotReadWhileTheyWait(t *testing.T) {
	t.Parallel()
	s, c := withParkedRows(t, bySequence, 3)
	ctx, outbox := t.Context(), c.tables[0]
	s.insert("1", 10)
	s.insert("2", 10)
	var ids []int64
	for _, r := range s.dueRows(c) {
		ids = append(ids, int64(uint32(r.id)))
	}
	// Rows 2 and 3 were parked without an aggregate, and have been corrected. Only row 3 is being retried.
	s.changeEntry(c, "2", func(r *parking.Row) { r.Aggregate, r.Hash = "", 1 })
	s.changeEntry(c, "3", func(r *parking.Row) { r.Aggregate, r.Hash, r.State = "", 1, parking.Waiting })

	var got []string
	s.must(c.db.begin(ctx))
	s.must(outbox.readListed(ctx, c.parked, everyPartition(), ids, func(r *row) bool {
		got = append(got, string(r.Event.ID))
		return true
	}))
	s.must(c.db.rollback(ctx))
	if want := []string{"3", "5"}; !slices.Equal(got, want) {
		t.Errorf("the rows %v are read, want %v", got, want)
	}

	// A retry refuses an entry whose row is not found. A row without an id is found by its order value alone.
	s.exec("UPDATE outbox SET id = NULL WHERE id = '1'")
	for key, want := range map[string]bool{"": true, "1": false} {
		found, err := outbox.hasUnpublished(ctx, &parking.Row{Key: key, Name: "other", RowIdentity: 1})
		if found != want || err != nil {
			t.Errorf("the row without an id is that of an entry with the key %q: %t, %v", key, found, err)
		}
	}
}
