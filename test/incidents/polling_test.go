package incidents_test

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// in returns the incident as it happens in a mode.
func (i incident) in(mode env.Mode) incident {
	i.options.Mode = mode
	if mode.Polls() && i.replace != nil {
		i.page, i.version, i.cause = "failover", "", i.replace
	}
	return i
}

// exitCode returns the exit code that a command of a page must have. Only that of tidegate verify depends on the mode.
func (s *system) exitCode(c command) int {
	switch {
	case !strings.HasPrefix(c.text, "tidegate verify"):
	case s.Mode == env.Delete: // there are no rows to compare
		return 2
	case s.losesEvents:
		return 3
	}
	return c.exitCode
}

// awaitLoss waits until the bridge reports that the stream has lost messages. Rows that polling has deleted by then, and that the
// stream lacks, cannot be published again. They leave the ledger; every other row must be stored.
func (s *system) awaitLoss() {
	s.Helper()
	s.awaitExit(6)
	if s.Mode != env.Delete {
		return
	}
	stored := []string{}
	if _, exists := s.Stored(); exists {
		messages, err := audit.Messages(s.Context(), s.JS, env.Stream)
		if err != nil {
			s.Fatal(err)
		}
		for _, m := range messages {
			stored = append(stored, m.ID)
		}
	}
	s.Logf("%d deleted rows are lost with their messages", testkit.Value[int](s.T, s.URL, `WITH lost AS (DELETE FROM ledger
		WHERE id NOT IN (SELECT id FROM outbox) AND 'app/public.outbox/' || id <> ALL ($1) RETURNING 1) SELECT count(*) FROM lost`, stored))
}
