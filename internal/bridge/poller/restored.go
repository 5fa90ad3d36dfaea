package poller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// undatedDepth is how many stream sequences before Former are searched for a row without a time. A late commit at a restart looks like a
// restore, and must not cost a read of the whole stream.
const undatedDepth = 100_000

// reachBack is for a batch that begins below its partition's record, whose revision is given. A restore of PostgreSQL may have undone the
// marks of its rows, however long ago they were published. So it lets the search of next.Interrupted begin at the time of the first row,
// and returns that stream sequence. The later batches of the restored rows search from there too.
//
// That one time is enough: all rows of a backup were written before it was taken, and those that it has as pending were published after.
//
// It returns after, the result of follow, if the rows' message ids can be used again. An old message may then be that of another row.
func (br *batchRecords) reachBack(ctx context.Context, b *batch, part int32, revision uint64, next *batchRecord, after uint64) (uint64, error) {
	// A row that was released since is old because it has waited.
	first := slices.IndexFunc(b.rows, func(r *row) bool { return r.part == part && r.releasedAt < revision })
	if after == noneSent || first < 0 || !b.described.Binding.IdentifiesRows() {
		return after, nil
	}

	// The age counts and not the time, because the clock of PostgreSQL may differ.
	var seconds *float64
	err := br.db.withSQL(ctx, func() error {
		return br.db.QueryRow(ctx, b.sql.Age(), b.rows[first].relation, b.rows[first].ctid).Scan(&seconds)
	})
	if err != nil {
		return 0, fmt.Errorf("read the age of a pending row: %w", err)
	}

	from := after - min(after, undatedDepth)
	if seconds != nil {
		written := time.Unix(time.Now().Unix()-int64(*seconds), 0)
		if from, err = b.Stream.LastBefore(ctx, written.Add(-lostCommits), after); err != nil {
			return 0, errorpolicy.FromNATS(err)
		}
	}
	next.Interrupted = &span{from, next.Interrupted.First, next.Interrupted.Last}
	return from, nil
}
