package relay

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// CommandConnections returns how many connections the bridge of a command keeps at most, including those for replication.
func CommandConnections(cfg *config.Config) int {
	n := 3 // replication, the check of the publication, and the reading of requested rows
	if cfg.Polls() {
		n = 1
	}
	if slices.ContainsFunc(cfg.Outboxes, func(o config.Outbox) bool { return o.Kind == "feature" }) {
		n++
	}
	if len(cfg.Tables) > 0 {
		n += 3 // their check, their copy, and their geometries
	}
	return n
}
