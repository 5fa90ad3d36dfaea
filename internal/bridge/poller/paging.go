package poller

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// passed remembers the blocked rows at the beginning of a table whose aggregates SQL cannot compute (outboxsql.Polling.Paged). The
// poller has to skip these rows itself, and avoids fetching them again for each batch.
//
// It cannot simply continue after the last one: it would miss a row that commits late among them, and the next row of that aggregate
// would overtake it. So PostgreSQL still scans them, but returns only a running checksum for each page of pageRows rows. The pages
// from the first changed checksum on are fetched again.
type passed struct {
	// sums holds the running checksum after each page.
	sums []int64
	// aggregates holds those of the skipped rows. If one of them is unblocked, all pages are fetched again.
	aggregates map[int64]bool
	// ahead is the number of further blocked rows that the next read has room for.
	ahead int
}

const (
	pageRows = 256
	// quickRead is the time within which a read must end for the next one to be longer.
	quickRead = 2 * time.Second
)

// readPaged passes the first due rows of a paged table to take, until that returns false. It reports whether there may be more.
func (p *Poller) readPaged(ctx context.Context, t *table, blocked blockedRows, take func(*row) bool) (more bool, err error) {
	k := &t.passed
	for aggregate := range k.aggregates {
		if _, still := blocked.from[aggregate]; !still {
			*k = passed{}
		}
	}
	if k.aggregates == nil {
		k.aggregates = map[int64]bool{}
	}

	var (
		known = len(k.sums)
		limit = known*pageRows + k.ahead + t.limit
		// same counts the unchanged pages, taken the rows for the batch, and left the newly skipped rows. at is the rank of the last row
		// that was received.
		same, taken, left, at int
		sum                   int64
		began                 = time.Now()
	)
	query, args := t.readStatement(everyPartition(), blocked, limit)
	err = p.query(ctx, t, outboxsql.SkipPages(query, known, pageRows), args, func(r *row) bool {
		at = r.rank
		switch {
		case same < known:
			defer p.res.Pool.Put(r.Row)
			if r.sum != k.sums[same] {
				return false
			}
			same++
			sum = r.sum
			began = time.Now()
		case blocked.has(r):
			defer p.res.Pool.Put(r.Row)
			k.aggregates[r.aggregate] = true
			left++
			sum += r.version
			if left%pageRows == 0 {
				k.sums = append(k.sums, sum) // the rows that are taken will be gone
			}
		default:
			taken++
			more = !take(r) || taken == t.limit
		}
		return !more
	})

	if same < known {
		k.sums = slices.Clip(k.sums[:same])
		return true, err
	}

	switch {
	case more || at < limit:
		k.ahead = min(left, 4*t.limit+pageRows)
	case time.Since(began) < quickRead:
		k.ahead = 2*k.ahead + 4*pageRows
	default:
		k.ahead = max(k.ahead, pageRows)
	}
	return more || at == limit, err
}
