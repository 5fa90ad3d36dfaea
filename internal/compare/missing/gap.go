package missing

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// LookBack is how much older than its commit a row's created_at is assumed to be at most: it is when the transaction began.
const LookBack = 24 * time.Hour

// Gap describes the rows that a slot may not have delivered, or whose messages a stream has lost. They are compared even if the
// stream has removed its older messages.
type Gap struct {
	Why Cause `json:"why"`
	// Since is a time after which no new row was published before the incident. It is zero if there are only Losses, or no rows at all.
	Since time.Time `json:"since,omitzero"`
	// Floor is a transaction id below which every row was published or parked. If it is 0, the rows are estimated from Since.
	Floor uint64 `json:"floor,omitempty"`
	// Ceiling is the first transaction id whose rows the slot delivers again, and Until the time at which it was read. They are zero
	// while there is no slot.
	Ceiling uint64    `json:"ceiling,omitempty"`
	Until   time.Time `json:"until,omitzero"`
	// Losses holds what each stream may have lost, by its name.
	Losses map[string]Loss `json:"losses,omitempty"`
}

// Loss describes the rows whose messages a stream may have lost.
type Loss struct {
	// Since is when the first of these messages was stored. It is zero if that is not known.
	Since time.Time `json:"since,omitzero"`
	// Whole means that rows of any age may be among them.
	Whole bool `json:"whole,omitempty"`
}

func (g *Gap) String() string {
	if g.Why == NotCompared {
		return "rows may be missing, because " + g.Why.String()
	}
	if g.Since.IsZero() {
		return "rows may be missing in " + strings.Join(slices.Sorted(maps.Keys(g.Losses)), ", ") + ", because " + g.Why.String() + "; those that were deleted since are lost"
	}
	text := "rows committed after " + g.Since.UTC().Format(time.RFC3339) + " may be missing, because " + g.Why.String()
	if g.Floor == 0 {
		text += " (they are estimated from created_at)"
	}
	return text + "; those that were deleted since are lost"
}

// With returns a gap that also covers an earlier one, which may be nil.
// It changes neither. Why, Ceiling and Until are always those of g. If both have a Since, a Floor of 0 in either wins, so the rows are then
// estimated.
func (g Gap) With(earlier *Gap) *Gap {
	if earlier == nil {
		return &g
	}
	if g.Since.IsZero() {
		g.Since, g.Floor = earlier.Since, earlier.Floor
	} else if !earlier.Since.IsZero() {
		g.Since = earliest(g.Since, earlier.Since)
		g.Floor = min(g.Floor, earlier.Floor)
	}
	losses := map[string]Loss{}
	maps.Copy(losses, g.Losses)
	for stream, old := range earlier.Losses {
		if now, also := losses[stream]; also {
			startUnknown := old.Since.IsZero() || now.Since.IsZero()
			old = Loss{Since: earliest(old.Since, now.Since), Whole: old.Whole || now.Whole || startUnknown}
		}
		losses[stream] = old
	}
	if len(losses) > 0 {
		g.Losses = losses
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
