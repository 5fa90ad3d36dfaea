package service

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// showStale reports the recorded rows, by the names of their outboxes, and ends that report for the other outboxes.
func (s *Service) showStale(recorded map[string]records.Stale) {
	for _, o := range s.config.Outboxes {
		why := ""
		if row := recorded[o.Table]; row.IsRecent(time.Now()) {
			why = fmt.Sprintf("row %q of %s was updated by the transaction that inserted it (changed: %s), too late for its event",
				row.ID, o.Table, strings.Join(row.Changed, ", "))
		}
		s.health.Degrade(health.ProblemStale+" "+o.Table, why)
	}
}
