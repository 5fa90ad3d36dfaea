package instance

import (
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// layers holds what the geometries of each outbox and published table have shown since the process started.
type layers struct {
	mu      sync.Mutex
	byTable map[string]*layer
}

type layer struct {
	unusable unusableRun
	cells    cellCheck
}

// observeGeometry warns of geometries and cells that keep events from the consumers of an area. It is safe for concurrent use.
func (r *Resources) observeGeometry(row *inflight.Row, f *geometry.Feature) {
	r.layers.mu.Lock()
	defer r.layers.mu.Unlock()

	l := r.layers.byTable[row.Outbox.Table.Name]
	if l == nil {
		l = &layer{}
		r.layers.byTable[row.Outbox.Table.Name] = l
	}
	l.unusable.observe(r, row, f)
	l.cells.observe(r.Log, row, f)
}
