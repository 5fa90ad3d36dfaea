package missing

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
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

// Rows returns the condition for the rows of a table that the gap may concern, and for those that it certainly does.
func (g *Gap) Rows(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, stream string) (doubtful, certain string, err error) {
	s := side{t: t, TableAndStream: TableAndStream{Stream: &publish.Stream{Name: stream}}}
	err = s.openGap(ctx, tx, g, false)
	return s.candidate, s.certain, err
}

// openGap sets the conditions for the rows of a gap. With doubtful, all of them count as certain.
//
// The rows are found by their transaction ids, which works even if the stream's messages have expired. Without a usable id, they are
// estimated from created_at, beginning LookBack before the gap. The rows of a Loss are estimated in the same way, unless it is Whole.
//
// Such a row is certain if it is dated after the gap began. Otherwise it is doubtful: it may be a new row that the application has
// backdated, or an old row that was updated.
//
// A certain row is stored twice in two cases, if its first message has expired:
//
//   - The bridge was killed after it stored the row, and before it saved its checkpoint.
//   - The row is dated in the future, and it was updated or there is no usable transaction id.
func (s *side) openGap(ctx context.Context, tx pgx.Tx, g *Gap, doubtful bool) error {
	var next uint64
	if err := tx.QueryRow(ctx, "SELECT "+outboxsql.NextXID).Scan(&next); err != nil {
		return err
	}
	// xmin has 32 bits. It is extended to the latest id with these bits, so a very old row may seem recent, but never the reverse.
	xid := fmt.Sprintf("%[1]d - ((%[1]d - t.xmin::text::bigint) & 4294967295)", next)
	dated := s.t.CreatedName() != ""
	from, certain := "false", "false"
	// add takes in the rows that were committed since a time. known is the condition for them, or "" if they have to be estimated.
	add := func(since time.Time, known string) {
		if !dated || since.IsZero() {
			from += " OR " + cmp.Or(known, "true")
			return
		}
		rows := cmp.Or(known, s.t.Ready(">=", since.Add(-LookBack)))
		from += " OR " + rows
		certain += " OR " + rows + " AND " + s.t.Ready(">", since)
	}
	s.exact = g.Floor > 0 && g.Floor <= next && next-g.Floor < 1<<31
	if s.exact {
		add(g.Since, outboxsql.And(mayBeWrittenSince(g.Floor, next), fmt.Sprint(xid, " >= ", g.Floor)))
		if dated { // after a restore that has left no trace, transaction ids are used again
			from += " OR " + s.createdSince(g.Since)
		}
	} else if !g.Since.IsZero() {
		add(g.Since, "")
	}
	if loss, lost := g.Losses[s.Stream.Name]; lost && loss.Whole {
		add(loss.Since, "true")
	} else if lost {
		add(loss.Since, "")
	}
	to := "true"
	if g.Ceiling > 0 {
		to = fmt.Sprint(xid, " < ", g.Ceiling)
		if dated { // an update gives a row a new xmin
			to = "(" + to + " OR " + s.t.Created("<", g.Until) + ")"
		}
	}
	s.candidate = "(" + from + ") AND " + to
	s.certain = "(" + certain + ") AND " + to
	if doubtful {
		s.certain = s.candidate
	}
	return nil
}

// mayBeWrittenSince returns a condition that every row of a transaction, or a later one, meets. It spares the server the conversion of most
// rows' xmin, which is half the work of a scan. next is the next transaction id.
func mayBeWrittenSince(xid, next uint64) string {
	if next-xid >= 1<<30 { // age has only 31 bits, and counts from a later id
		return "true"
	}
	return fmt.Sprintf("age(t.xmin) <= age('%d'::xid)", uint32(xid))
}

// createdSince returns the condition for the rows that may have been created after a time. A row that is still dated in the future comes from
// a time zone that is ahead, so its offset is taken off.
func (s *side) createdSince(at time.Time) string {
	if s.ahead == 0 {
		return s.t.Ready(">", at)
	}
	offset := s.ahead.Truncate(zoneStep)
	notAhead := s.t.ReadyAt() + " <= now() + interval '1 minute'"
	return outboxsql.Or(s.t.Ready(">", at.Add(offset)), outboxsql.And(s.t.Ready(">", at), notAhead))
}
