package tablecopy

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

// batch is the content of a window on its way through the pipeline. It passes from its job to the receiver, to the loop, and back.
type batch struct {
	job *job
	// at is the LSN that the replication stream has to reach before the rows are published.
	at      decoder.LSN
	endTurn func()

	// taken gets a value when the receiver has emptied the window. That is false if the window had given its content up.
	taken   chan bool
	takenAt time.Time
	// marker means that the batch is the beginning or the end of a copy, and no chunk.
	marker bool
	rows   int
	// open counts the rows that are neither stored nor parked.
	open int
	// postponed means that the marker has met parked rows.
	postponed bool
	// done is closed when no row is open any more.
	done chan struct{}
}

// appendRows appends the rows that no earlier session has stored. They have no position: with one, recovery would skip real changes. The
// receiver calls it once for a batch, with Copier.mu held. It empties the window, and wakes the job that waits in publish.
func (b *batch) appendRows(pending []inflight.Item) []inflight.Item {
	j := b.job
	held, sent := j.window.take()
	b.takenAt = time.Now()
	b.marker = len(held) == 1 && held[0].Action.IsMarker()
	for _, c := range held {
		r := j.session.Resources.Pool.Row(inflight.ChangeRecord(j.outbox, c, inflight.Origin{Run: j.id}))
		if !j.stored[string(r.Event.Key)] {
			r.Owner = b
			r.Pub.Bulk = !b.marker
			b.open++
			pending = j.session.AppendCopied(pending, r)
		}
	}
	b.rows = b.open
	if b.open == 0 {
		b.end()
	}
	b.taken <- sent
	return pending
}

// Finished implements pipeline.CopiedRows.
func (b *batch) Finished(r *inflight.Row) {
	b.postponed = b.postponed || r.Postponed
	b.open--
	if b.open == 0 {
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

// measure notes how many rows NATS stores within chunkTime. The rows of a chunk begin once those of the one before are stored. Only the
// loop calls it. A small chunk leaves the estimate as it is.
func (c *Copier) measure(rows int, takenAt time.Time) {
	now := time.Now()
	took := min(now.Sub(takenAt), now.Sub(c.storedAt))
	c.storedAt = now
	if rows >= steadyRows/2 {
		timely := int64(rows) * int64(chunkTime) / int64(max(took, time.Millisecond))
		timely = min(timely, 2*chunkRows)
		// Average it with the previous estimate, if there is one.
		c.rowsPerChunkTime.Store((cmp.Or(c.rowsPerChunkTime.Load(), timely) + timely) / 2)
	}
}
