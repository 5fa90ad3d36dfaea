package tablecopy

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

// batch is the content of a window on its way through the pipeline. It passes from its job to the receiver, to the loop, and back.
type batch struct {
	job     *job
	at      decoder.LSN // that the stream has to reach
	endTurn func()

	taken     chan bool // gets false if the window has given its content up
	takenAt   time.Time
	marker    bool
	rows      int
	open      int  // rows that are neither stored nor parked
	postponed bool // the marker has met parked rows
	done      chan struct{}
}

// appendRows appends the rows that no earlier session has stored. They have no position: with one, recovery would skip real changes.
func (b *batch) appendRows(pending []inflight.Item) []inflight.Item {
	j := b.job
	held, sent := j.window.take()
	b.takenAt, b.marker = time.Now(), len(held) == 1 && held[0].Action.IsMarker()
	for _, c := range held {
		r := j.session.Resources.Pool.Row(inflight.ChangeRecord(j.outbox, c, inflight.Origin{Run: j.id}))
		if !j.stored[string(r.Event.Key)] {
			r.Owner, r.Pub.Bulk = b, !b.marker
			b.open++
			pending = j.session.AppendCopied(pending, r)
		}
	}
	if b.rows = b.open; b.open == 0 {
		b.end()
	}
	b.taken <- sent
	return pending
}

// Finished implements pipeline.CopiedRows.
func (b *batch) Finished(r *inflight.Row) {
	b.postponed = b.postponed || r.Postponed
	if b.open--; b.open == 0 {
		b.job.measure(b.rows, b.takenAt)
		b.end()
	}
}

func (b *batch) end() {
	b.endTurn()
	close(b.done)
}

func (b *batch) isDone() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

// measure notes how many rows NATS stores within chunkTime. The rows of a chunk begin once those of the one before are stored.
func (c *Copier) measure(rows int, takenAt time.Time) {
	now := time.Now()
	took := min(now.Sub(takenAt), now.Sub(c.storedAt))
	if c.storedAt = now; rows >= steadyRows/2 {
		timely := int64(rows) * int64(chunkTime) / int64(max(took, time.Millisecond))
		timely = min(timely, 2*chunkRows)
		c.timelyRows.Store((cmp.Or(c.timelyRows.Load(), timely) + timely) / 2)
	}
}
