package backfill

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// LookBack is how much older than its commit a row's created_at is assumed to be at most: it is when the transaction began.
const LookBack = 24 * time.Hour

// Gap describes the rows that a slot may not have delivered. They are compared even if the stream has removed its older messages.
type Gap struct {
	Why   string    `json:"why"`
	Since time.Time `json:"since"` // rows that were created later were not published before the incident
	// Floor is a transaction id below which every row was published or parked. If it is 0, the rows are estimated from Since.
	Floor uint64 `json:"floor,omitempty"`
	// Ceiling is the first transaction id whose rows the slot delivers again, and Until the time at which it was read. They are zero
	// while there is no slot.
	Ceiling uint64    `json:"ceiling,omitempty"`
	Until   time.Time `json:"until,omitzero"`
}

func (g *Gap) String() string {
	text := "rows committed after " + g.Since.UTC().Format(time.RFC3339) + " may be missing, because " + g.Why
	if g.Floor == 0 {
		text += " (they are estimated from created_at)"
	}
	return text + "; those that were deleted since are lost"
}

// With returns a gap that also covers an earlier one, which may be nil.
func (g Gap) With(earlier *Gap) *Gap {
	if earlier != nil {
		g.Since, g.Floor = earliest(g.Since, earlier.Since), min(g.Floor, earlier.Floor)
	}
	return &g
}

// End sets Ceiling and Until to the present. Everything that begins later must reach the slot.
func (g *Gap) End(ctx context.Context, sql *pgx.Conn) error {
	// A transaction that is open now may have an id above the snapshot's xmax. The query's own id is above all of them.
	if err := sql.QueryRow(ctx, "SELECT pg_current_xact_id()::text::bigint, clock_timestamp()").Scan(&g.Ceiling, &g.Until); err != nil {
		return fmt.Errorf("read the end of the gap: %w", err)
	}
	return nil
}

// openGap sets the conditions for the rows of a gap.
func (s *side) openGap(ctx context.Context, tx pgx.Tx, g *Gap) error {
	var next uint64
	if err := tx.QueryRow(ctx, "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint").Scan(&next); err != nil {
		return err
	}
	// xmin has 32 bits. It is extended to the latest id with these bits, so a very old row may seem recent, but never the reverse.
	xid := fmt.Sprintf("%[1]d - ((%[1]d - t.xmin::text::bigint) & 4294967295)", next)
	dated, from, to := s.t.CreatedName() != "", "true", "true"
	if s.exact = g.Floor > 0 && g.Floor <= next && next-g.Floor < 1<<31; s.exact {
		from = fmt.Sprint(xid, " >= ", g.Floor)
	} else if dated {
		from = s.t.Created(">=", g.Since.Add(-LookBack))
	}
	if g.Ceiling > 0 {
		if to = fmt.Sprint(xid, " < ", g.Ceiling); dated { // an update gives a row a new xmin
			to = "(" + to + " OR " + s.t.Created("<", g.Until) + ")"
		}
	}
	s.candidate, s.certain = from+" AND "+to, "false"
	if dated {
		s.certain = s.candidate + " AND " + s.t.Created(">", g.Since)
	}
	return nil
}
