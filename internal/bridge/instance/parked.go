package instance

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// ParkedStats counts unresolved rows: Parked those that cannot be published, Rows also those that wait behind them.
type ParkedStats struct {
	Rows, Parked int
	// Oldest is when the oldest row was parked. It is zero if there is none.
	Oldest time.Time
}

// Add counts a row that was parked at a time. waits is true if it only waits behind another.
func (s *ParkedStats) Add(at time.Time, waits bool) {
	s.Rows++
	if !waits {
		s.Parked++
	}
	if s.Oldest.IsZero() || at.Before(s.Oldest) {
		s.Oldest = at
	}
}

// ShowParked updates metrics and health. why is empty if no row is parked.
func (r *Resources) ShowParked(stats ParkedStats, why string) {
	r.Metrics.SetParked(stats.Rows, stats.Oldest)
	r.Metrics.ParkingRun.Observe(r.heldRows(stats), time.Now())
	r.Parked.Store(&stats)
	r.Health.Degrade(health.ProblemParked, why)
}

// heldRows counts the rows that are parked, or wait behind one. With polling, the latter are only counted as unpublished.
func (r *Resources) heldRows(stats ParkedStats) int {
	backlog := r.Metrics.Slot.Polled()
	if stats.Rows == 0 || backlog == nil || !backlog.Rows.Known() {
		return stats.Rows
	}
	return max(stats.Rows, int(backlog.Rows))
}

// ForgetParked makes the parked rows unknown, because no session follows them any longer.
func (r *Resources) ForgetParked() {
	r.Metrics.ForgetParked()
	r.Parked.Store(&ParkedStats{})
	r.Health.Degrade(health.ProblemParked, "")
}

// ShowParkingFull reports that there is no room to park more rows, or withdraws that.
func (r *Resources) ShowParkingFull(full bool) {
	if !full {
		r.Health.Clear(health.ProblemParking)
		return
	}
	if !r.Health.Reported(health.ProblemParking) {
		r.Log.Error("park.max_rows or the bucket's size reached; publishing is paused", "max_rows", r.Config.Park.MaxRows)
	}
	r.Health.Report(health.ProblemParking, ParkingFull)
}

// ParkingFull explains that there is no room to park more rows.
const ParkingFull = "park.max_rows is reached, or 3/4 of the bucket's max_bytes: nothing more is published until parked rows are retried or discarded (tidegate parked list), discarded rows are removed from the bucket (tidegate parked forget), or the limit is raised"
