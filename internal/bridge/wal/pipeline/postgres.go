package pipeline

import (
	"context"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Postgres is a session's access to the database. Tests replace it to run a session on a fake clock.
type Postgres struct {
	Connect func(context.Context, slot.Config) (Replication, error)
	// WatchShutdown must behave as slot.Watch does.
	WatchShutdown func(ctx context.Context, c slot.Config, began func()) error
	Drift         Drift
	Tables        TableWatcher
	// Server may be nil if no commit waits for a standby, and no outbox has partitions.
	Server Server
}

// Server answers what the replication stream does not show about its rows. It must behave as *drift.Monitor does.
type Server interface {
	MayWait(ctx context.Context, commit decoder.LSN) bool
	Snapshot(context.Context, slot.Walsender) (*lookup.Snapshot, error)
	IsAttached(ctx context.Context, table, part uint32) (bool, error)
}

// Replication is a replication connection. It must behave as *slot.Stream does.
type Replication interface {
	History(context.Context) (slot.History, error)
	Start(context.Context) (decoder.LSN, error)
	Walsender() slot.Walsender
	System() slot.System
	Run(context.Context, slot.Handler) error
	Confirm(decoder.LSN)
	Wake()
	RequestKeepalive()
	Progress() slot.Progress
	Finish(context.Context) error
	Close() error
}

// Drift checks that publication and tables yield every row. It must behave as *drift.Monitor does.
type Drift interface {
	Verified() *drift.Catalog
	SafeLSN() decoder.LSN
	Watch(ctx context.Context, due func() (bool, error), report func(error)) error
	Check(context.Context) error
	Explain(err error, received decoder.LSN, previousEnd drift.Point) error
}

// TableWatcher reads the catalog for the published tables. It must behave as *drift.TableWatcher does.
type TableWatcher interface {
	Again(context.Context, *changes.Ledger) (changes.Reading, error)
	Part(ctx context.Context, table *changes.Shape, oid uint32) (changes.SeenPart, error)
	Position(context.Context) (decoder.LSN, error)
	Disconnect(context.Context)
}
