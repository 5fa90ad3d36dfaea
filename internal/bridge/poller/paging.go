package poller

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// skippedPages saves fetching the same blocked rows for each batch. A row is blocked if it waits behind a parked row of its aggregate.
// Usually SQL leaves such rows out. If SQL cannot compute the aggregate (outboxsql.Polling.Paged), the poller has to fetch them and skip
// them itself.
//
// It cannot simply continue after the last blocked row: it would miss a row that commits late among them, and the next row of that aggregate
// would overtake it. So PostgreSQL still scans them, but returns only a running checksum for each page of pageRows rows. The pages
// from the first changed checksum on are fetched again.
type skippedPages struct {
	// sums holds one checksum for each page that can be skipped. Each covers all blocked rows up to the end of its page.
	sums []int64
	// aggregates holds the aggregates of the skipped rows. If one of them stops being blocked, its rows are due, and so all pages are
	// fetched again.
	aggregates map[int64]bool
	// ahead is how many extra rows the next read asks for, beyond the known pages and the rows of one batch. If more rows are blocked than
	// are known, the read can then still reach due rows behind them.
	ahead int
}

const (
	pageRows = 256
	// quickRead keeps the reads of readPaged from growing too slow. After a read that has ended among blocked rows, the next one asks for
	// twice as many extra rows, but only if the last took less time than this.
	quickRead = 2 * time.Second
)

// readPaged passes the first due rows of a paged table to take, until that returns false. It reports whether there may be more. It passes at most
// t.limit rows, and updates t.skippedPages. It may pass none and still report more: a skipped page has changed, or all rows that it has read were
// blocked.
func (t *table) readPaged(ctx context.Context, blocked blockedRows, take func(*row) bool) (more bool, err error) {
	pages := &t.skippedPages
	for aggregate := range pages.aggregates {
		if _, still := blocked.from[aggregate]; !still {
			*pages = skippedPages{}
		}
	}
	if pages.aggregates == nil {
		pages.aggregates = map[int64]bool{}
	}

	var (
		known     = len(pages.sums)
		limit     = known*pageRows + pages.ahead + t.limit
		unchanged int   // known pages whose checksum is the same
		taken     int   // rows for the batch
		skipped   int   // blocked rows after the known pages
		lastRank  int   // row.rank of the last row that was received
		sum       int64 // running checksum of the blocked rows
		began     = time.Now()
	)
	query, args := t.readStatement(everyPartition(), blocked, limit)
	err = t.query(ctx, outboxsql.SkipPages(query, known, pageRows), args, func(r *row) bool {
		lastRank = r.rank
		switch {
		case unchanged < known: // for a known page, PostgreSQL returns only one row, with the checksum
			defer t.res.Pool.Put(r.Row)
			if r.sum != pages.sums[unchanged] {
				return false
			}
			unchanged++
			sum = r.sum
			began = time.Now()
		case blocked.has(r):
			defer t.res.Pool.Put(r.Row)
			pages.aggregates[r.aggregate] = true
			skipped++
			sum += r.version
			if skipped%pageRows == 0 {
				pages.sums = append(pages.sums, sum) // taken rows are in no checksum, because they will be marked by the next read
			}
		default:
			taken++
			more = !take(r) || taken == t.limit
		}
		return !more
	})

	if unchanged < known { // the next read fetches the rows from the changed page on
		pages.sums = slices.Clip(pages.sums[:unchanged])
		return true, err
	}

	switch {
	case more || lastRank < limit: // the read was long enough to fill the batch, or to reach the last row
		pages.ahead = min(skipped, 4*t.limit+pageRows)
	case time.Since(began) < quickRead: // the read ended among blocked rows, so the next one goes further
		pages.ahead = 2*pages.ahead + 4*pageRows
	default:
		pages.ahead = max(pages.ahead, pageRows)
	}
	return more || lastRank == limit, err
}
