package instance

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// damage holds the damaged records that are reported, by key.
type damage struct {
	mu    sync.Mutex
	byKey map[string]*kvrecord.DamagedError
}

func (d *damage) all() []*kvrecord.DamagedError {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.byKey))
}

// ReportDamage logs the damaged record that an error names, once, and shows it until its key is written. It reports whether there is one.
func (r *Resources) ReportDamage(err error) bool {
	found := kvrecord.Damage(err)
	if found == nil {
		return false
	}
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	if r.damage.byKey[found.Key] == nil {
		r.Log.Error("a record is damaged", "error", found, "hint", found.Hint)
	}
	r.damage.byKey[found.Key] = found
	r.Health.Degrade(health.ProblemRecord+" "+found.Key, found.Error()+"; "+found.Hint)
	return true
}

// WaitsForRecord reports whether polling of a table depends on a record that is reported as damaged.
func (r *Resources) WaitsForRecord(table string) bool {
	return slices.ContainsFunc(r.damage.all(), func(e *kvrecord.DamagedError) bool { return e.Table == table })
}

// RefreshDamage ends the reports of records whose keys were written since. The next read shows whether they are still damaged.
func (r *Resources) RefreshDamage(ctx context.Context) {
	for _, e := range r.damage.all() {
		m, err := kvrecord.Get(ctx, r.Conn, e.Key)
		if err != nil || (m != nil && m.Seq == e.Revision) {
			continue
		}
		r.damage.mu.Lock()
		delete(r.damage.byKey, e.Key)
		r.Health.Degrade(health.ProblemRecord+" "+e.Key, "")
		r.damage.mu.Unlock()
	}
}
