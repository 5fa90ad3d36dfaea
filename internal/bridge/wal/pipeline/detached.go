package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// A walsender that has changes.Reading.Cached goes on sending the changes of a detached partition as those of its former table. The only
// sign is that it describes the partition again, as it does after any change of a definition. The receiver then waits for the catalog.

// attachCheck asks whether a partition that the stream has described again is still attached.
type attachCheck struct {
	input  *tableInput
	part   uint32
	commit decoder.LSN
}

// requestAttachCheck is called after a Relation message. If that describes a known partition again, reading pauses until the answer.
func (r *receiver) requestAttachCheck() {
	table, part := r.described[0], r.described[1]
	if r.attachChecks == nil || table == nil {
		return
	}
	if t := r.tables[table.OID]; t != nil && t.described[part.OID] && !t.hasEnded(r.at.Commit) {
		r.awaitsAttachCheck.Store(true)
		r.attachChecks <- attachCheck{t, part.OID, r.at.Commit} // it has room, because nothing is read until the answer
	}
}

// runAttachChecks answers the receiver's requests until wait has passed. It suspends the table unless the catalog shows that the partition
// has stayed attached. Either way the receiver then goes on. A failed query suspends the table too. The only error is that of ctx. It runs
// on the goroutine of watchTables, as the pause between its turns.
func (s *Session) runAttachChecks(ctx context.Context, known *changes.Ledger, wait time.Duration) error {
	for end := time.After(wait); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-end:
			return nil
		case d := <-s.receiver.attachChecks:
			shape := d.input.outbox.Shape
			now, err := s.o.Postgres.Tables.Part(ctx, shape, d.part)
			if state := known.Tables[shape.Name]; err != nil || !state.Kept(d.part, now) {
				d.input.suspend(d.commit)
			}
			s.receiver.awaitsAttachCheck.Store(false)
			s.replication.Wake()
		}
	}
}
