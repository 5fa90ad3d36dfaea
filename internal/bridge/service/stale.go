package service

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/stale"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// findStaleRows looks for rows that their own transaction has updated, until ctx ends. watchUnsent reads what it records.
func (s *Service) findStaleRows(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	check := stale.Check{Source: src, Samples: s.Resources.Samples, NATS: s.conn.Load, Changed: s.unsent.outdated}
	check.Run(ctx)
}

// showStale reports the recorded rows, by the names of their outboxes, and ends that report for the other outboxes.
func (s *Service) showStale(recorded map[string]records.Stale) {
	for _, o := range s.config.Outboxes {
		why := ""
		if row := recorded[o.Table]; !row.IsZero() && s.config.Slot.VerifyInterval > 0 { // without verification, nothing would end it
			why = fmt.Sprintf("row %q of %s was updated by the transaction that inserted it (changed: %s), and a slot sends only the insert",
				row.ID, o.Table, strings.Join(row.Changed, ", "))
		}
		s.health.Degrade(health.ProblemStale+" "+o.Table, why)
	}
}
