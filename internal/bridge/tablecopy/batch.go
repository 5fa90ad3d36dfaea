package tablecopy

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/changes"
)

// batch is the content of a window on its way through the pipeline. It passes from its job to the receiver, to the loop, and back.
type batch struct {
	job  *job
	at   decoder.LSN // that the stream has to reach
	open int         // rows that are neither stored nor parked
	sent bool        // the result of world.publish
	done chan struct{}
}

// appendRows appends the rows that no earlier session has stored. They have no position: with one, recovery would skip real changes.
func (b *batch) appendRows(pending []inflight.Item) []inflight.Item {
	j := b.job
	var held []changes.Change
	held, b.sent = j.window.take()
	for _, c := range held {
		r := j.Resources.Pool.Row(inflight.ChangeRecord(j.outbox, c, inflight.Origin{Run: j.id}))
		if !j.stored[string(r.Event.Key)] {
			r.Owner = b
			b.open++
			pending = j.AppendCopied(pending, r)
		}
	}
	if b.open == 0 {
		close(b.done)
	}
	return pending
}

// Finished implements pipeline.CopiedRows.
func (b *batch) Finished(r *inflight.Row) {
	b.sent = b.sent && !r.Postponed
	if b.open--; b.open == 0 {
		close(b.done)
	}
}
