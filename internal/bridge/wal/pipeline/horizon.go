package pipeline

import (
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/publish"
)

// horizons is the loop's state for the horizon in the checkpoint. It shows a later replay which rows may be missing.
type horizons struct {
	// saved is the horizon in the last checkpoint that was written.
	saved history.Horizon
	// reached is the newest horizon whose LSN is finished.
	reached history.Horizon
	// awaited is a newer horizon. It is not replaced until it is reached, or a bridge that is behind would never reach any.
	awaited history.Horizon
}

// advanceHorizon returns the horizon for a checkpoint. It stays where it is until rows older than the slot are stored. Horizons
// are ordered by LSN, because transaction ids go back when data files are restored. seen is the last verified catalog, or nil. A result
// with XID 0 means that no horizon is known.
func (s *Session) advanceHorizon(point *publish.Checkpoint, seen *drift.Catalog) history.Horizon {
	h := &s.horizons
	if seen == nil || point.IsCopying() {
		return h.reached
	}
	for _, next := range []history.Horizon{h.awaited, seen.Horizon} {
		if next.LSN > h.reached.LSN && next.LSN <= point.Confirmable {
			h.reached = next
			h.reached.Timeline = s.history.At(next.LSN - 1)
		}
	}
	if h.awaited.LSN <= h.reached.LSN {
		h.awaited = seen.Horizon
	}
	return h.reached
}

// horizonMoved reports whether a checkpoint is worth saving for its horizon alone: transactions were finished since the saved one.
func (s *Session) horizonMoved() bool {
	return s.horizons.reached.XID != s.horizons.saved.XID && s.horizons.saved.LSN < s.tracker.lastCommit
}
