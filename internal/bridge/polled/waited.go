package polled

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

const (
	// doubtAgeFrom is the age from which it matters whether the oldest row is backdated.
	doubtAgeFrom = 10 * time.Second
	// followUpTo is the largest backlog whose ids are read.
	followUpTo = 10_000
)

// turnover shows how long the rows of a table have really waited, whatever their own times say. It remembers the rows that were
// pending at one moment. Once they are all gone, every pending row has arrived after that moment.
type turnover struct {
	// since is a time after which all pending rows have arrived. It is zero if none is known.
	since time.Time
	// ids holds the sorted hashes of the rows that were pending at seenAt.
	ids    []int64
	seenAt time.Time
}

// observe takes the id hashes of all rows that are pending now. It does nothing while a remembered row is among them. Otherwise it advances
// since, and sorts and keeps pending.
func (t *turnover) observe(pending []int64, now time.Time) {
	for _, id := range pending {
		if _, stillPending := slices.BinarySearch(t.ids, id); stillPending {
			return
		}
	}
	slices.Sort(pending)
	*t = turnover{since: t.seenAt, ids: pending, seenAt: now}
}

// waited returns the most seconds that a pending row of a table can have waited, or 0 unless that is known to be less than counted.Age. The count
// has begun at countedAt. Each call updates the table's turnover.
func (c *Counter) waited(ctx context.Context, sql *pgx.Conn, t Table, counted slotmonitor.Backlog, countedAt time.Time) (slotmonitor.Number, error) {
	if c.turnovers == nil {
		c.turnovers = map[string]turnover{}
	}
	o := c.turnovers[t.Name]

	switch {
	case !counted.Age.Known():
		return 0, nil
	case counted.Age.Duration() < doubtAgeFrom:
		arrived := countedAt.Add(-doubtAgeFrom)
		o = turnover{since: arrived, seenAt: arrived}
	case counted.Rows <= followUpTo:
		var pending []int64
		if err := byIndex(ctx, sql, t, t.SQL.PendingIDs(), followUpTo+1, &pending); err != nil {
			return 0, err
		}
		if len(pending) <= followUpTo {
			o.observe(pending, countedAt)
		}
	}
	c.turnovers[t.Name] = o

	if longest := time.Since(o.since); !o.since.IsZero() && longest < counted.Age.Duration() {
		return slotmonitor.Number(longest.Seconds()), nil
	}
	return 0, nil
}
