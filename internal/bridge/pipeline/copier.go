package pipeline

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Copier publishes the existing rows of tables while their changes keep streaming. A session without tables has none. No method waits.
type Copier interface {
	// Changed is called by the receiver for each change of a table, before its row is passed on. It also queues a key that NeedsCopy.
	Changed(o *source.Outbox, xid uint32, c *changes.Change)
	// Reached is called by the receiver after each commit and keepalive. It appends the copied rows and markers that belong there.
	// They have no position, and are dispatched in order like rows from the slot.
	Reached(lsn decoder.LSN, pending []inflight.Item) []inflight.Item

	// Step is called by the loop before it starts a checkpoint. It starts the copies that are due.
	Step()
	// Discarded is called in the loop when a parked row of a table is discarded.
	Discarded(table string)
	// Request is called in the loop to start the copy that a command asks for. answer is called there too: with the reason for a
	// refusal, or with "" once a saved checkpoint has the run.
	Request(revision uint64, table string, run changes.Run, answer func(refused string))
}
