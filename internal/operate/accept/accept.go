// Package accept rebases a checkpoint that disagrees with the database or the streams, so that a bridge can resume.
package accept

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Acceptance is a plan to rebase the checkpoint. No bridge may run for the source until it is applied. The caller closes it.
type Acceptance struct {
	*history.Plan
	// State is what was found, without the outboxes.
	State incident.State
	// NoSlot is why the slot cannot be used; nil if it can. A replay must then follow.
	NoSlot error
	// KeepsNoRows means that a recovery has nothing to publish again: no outbox keeps its published rows, and no table can be copied.
	KeepsNoRows bool

	source        *source.Source
	drift         *drift.Monitor
	conn          *publish.Conn
	server        owner.Server
	oldCheckpoint *publish.Checkpoint // as Read has found it; nil if there was none
	oldSlot       *slot.State         // likewise
	elsewhere     *slot.Server        // the server, if the slot of that name belongs to another of its databases; otherwise nil
	refusal       error               // why tidegate accept cannot apply the plan by itself

	// The other fields say what Apply or ApplyToRestore writes besides the checkpoint.
	discard     []parking.Ref       // parked rows of transactions that the database does not have, and of abandoned copies
	gap         *missing.Gap        // the rows that the slot has not delivered; nil if there are none
	whole       *missing.Gap        // the same with the rows that the streams have lost, and those after a lost slot
	doubted     []*source.Outbox    // outboxes for which no transaction id shows what the slot has sent
	replaced    bool                // the checkpoint is of another database, as after an upgrade or the restore of a dump
	lostRecords *poller.LostRecords // of a polling source; otherwise nil
	undone      []poller.Undone     // of a polling source
	undecided   []*source.Outbox    // polled outboxes whose marks Apply takes for another relay's, and ApplyToRestore for our own
}

// Close closes the connection to NATS.
func (a *Acceptance) Close() {
	if a.conn != nil {
		a.conn.Close()
	}
}

// Check is Read for tidegate accept. It returns an error if a bridge holds the slot, if another slot's bridge may still write the checkpoint, or
// if the publication still leaves rows out. Without a usable slot, it returns one unless the checkpoint is of this database, and there is
// something to accept before a replay. Errors are *exitcode.Error.
func Check(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Acceptance, error) {
	a, err := Read(ctx, cfg, log)
	if err != nil {
		return nil, err
	}
	if a.refusal != nil {
		a.Close()
		return nil, errorpolicy.ToExit(a.refusal)
	}
	return a, nil
}

// Read finds what disagrees, and plans the new checkpoint. It writes nothing. Errors are *exitcode.Error.
// What Check refuses is no error here, but shows in the State. While a process holds the slot, the Plan is nil, and nothing may be applied.
func Read(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Acceptance, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}

	keepsNoRows := len(src.Kept()) == 0 && len(cfg.Tables) == 0
	a := &Acceptance{KeepsNoRows: keepsNoRows, source: src, drift: drift.New(src)}
	if err := a.read(ctx); err != nil {
		a.Close()
		return nil, errorpolicy.ToExit(err)
	}
	return a, nil
}

// read fills in the Acceptance. The source comes first, because readStreams uses its connection to NATS and a.whole.
func (a *Acceptance) read(ctx context.Context) error {
	readSource := a.readWithSlot
	if a.source.Polls() {
		readSource = a.readPolled
	}
	if err := readSource(ctx); err != nil {
		return err
	}
	if err := a.readStreams(ctx); err != nil {
		return err
	}
	return a.readTables(ctx)
}

// refuse records why tidegate accept cannot go on, unless an earlier reason is known. err may be nil.
func (a *Acceptance) refuse(err error) { a.refusal = cmp.Or(a.refusal, err) }

func (a *Acceptance) sourceName() string { return a.source.Config.Source.Name }

// store returns the source's records in NATS.
func (a *Acceptance) store() records.Store { return records.Of(a.source, a.conn) }
