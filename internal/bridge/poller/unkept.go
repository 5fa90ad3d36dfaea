package poller

import (
	"strings"
	"time"
)

// unkeptRow is a row that waits for a consumer. A stream with interest retention acknowledges a message, but drops it at
// once if no consumer wants its subject. Publishing the row would lose it. So batches leave out this row and the later rows
// of its aggregate.
type unkeptRow struct {
	orderValue int64
	subject    string
	since      time.Time
}

const (
	// maxUnkept is the most aggregates of a table that are remembered as waiting. Rows of further aggregates wait too. But
	// every batch reads them again, so they can crowd out the other rows of their partitions.
	maxUnkept = 10000
	// rereadUnkept is the time after which a waiting row is read again, even without a consumer. It may have been changed or
	// deleted.
	rereadUnkept = time.Minute
)

// holdUnkept reports whether the stream would drop a message of the row, because no consumer wants its subject. The row must then not
// be sent. holdUnkept adds it to b.unkept, so that later batches leave out its aggregate.
func (b *batch) holdUnkept(r *row, now time.Time) bool {
	for _, subject := range [...]string{r.Pub.Outgoing().Subject, r.Pub.Msg.Subject} {
		if b.Stream.Keeps(subject) {
			continue
		}
		if b.unkept == nil {
			b.unkept = map[int64]unkeptRow{}
		}
		if len(b.unkept) < maxUnkept {
			b.unkept[r.aggregate] = unkeptRow{r.orderValue, strings.Clone(subject), now}
		}
		return true
	}
	return false
}

// releaseUnkept ends the wait of the rows whose subject had no consumer (see unkeptRow), so that batches read them again. It does so
// if the subject has one now, or if they have waited for rereadUnkept.
func (t *table) releaseUnkept() {
	for aggregate, r := range t.unkept {
		if t.Stream.Keeps(r.subject) || time.Since(r.since) > rereadUnkept {
			delete(t.unkept, aggregate)
		}
	}
}
