package poller

import (
	"strings"
	"time"
)

// unkeptRow is a row that its stream would drop, because it has no consumer for the subject. Batches leave its aggregate out.
type unkeptRow struct {
	orderValue int64
	subject    string
	since      time.Time
}

const (
	// maxUnkept bounds the aggregates that are left out. Further ones are read again by every batch, and hold up their partitions.
	maxUnkept = 10000
	// rereadUnkept is when such a row is read again: it may have been changed or deleted.
	rereadUnkept = time.Minute
)

// holdUnkept reports whether a row has to wait for a consumer, and if so records it.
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

// releaseUnkept lets batches read the rows again that have a consumer now.
func (t *table) releaseUnkept() {
	for aggregate, r := range t.unkept {
		if t.Stream.Keeps(r.subject) || time.Since(r.since) > rereadUnkept {
			delete(t.unkept, aggregate)
		}
	}
}
