package missing

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// rowsAtRisk describes the rows that an incident may have left without a message. The strings are SQL conditions.
type rowsAtRisk struct {
	// possible is for all of them, and certain for those that cannot have been published before the incident.
	possible, certain string
	// byTransaction means that transaction ids show where the gap begins. Otherwise that is estimated from created_at.
	byTransaction bool
}

// with returns r with further possible rows.
func (r rowsAtRisk) with(possible string) rowsAtRisk {
	r.possible = outboxsql.Or(r.possible, possible)
	return r
}

// Rows returns the condition for the rows of a table that the gap may concern, and for those that it certainly does.
func (g *Gap) Rows(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, stream string) (doubtful, certain string, err error) {
	var next uint64
	if err := tx.QueryRow(ctx, "SELECT "+outboxsql.NextXID).Scan(&next); err != nil {
		return "", "", err
	}
	rows := g.rowsOf(t, stream, next, 0)
	return rows.possible, rows.certain, nil
}

// hasUsableFloor reports whether a row's xmin can be compared with Floor. next is the next transaction id.
func (g *Gap) hasUsableFloor(next uint64) bool {
	return g.Floor > 0 && g.Floor <= next && next-g.Floor < 1<<31
}

// rowsOf returns the rows of the gap in a table. next is the next transaction id, and ahead is facts.ahead.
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
func (g *Gap) rowsOf(t *outboxsql.Table, stream string, next uint64, ahead time.Duration) rowsAtRisk {
	// xmin has 32 bits. It is extended to the latest id with these bits, so a very old row may seem recent, but never the reverse.
	xid := fmt.Sprintf("%[1]d - ((%[1]d - t.xmin::text::bigint) & 4294967295)", next)
	dated := t.CreatedName() != ""

	var possible, certain []string
	add := func(rows string, since time.Time) {
		possible = append(possible, rows)
		if dated && !since.IsZero() {
			certain = append(certain, outboxsql.And(rows, t.Times().Ready(">", since)))
		}
	}

	// The rows that the slot has not delivered.
	if g.hasUsableFloor(next) {
		add(outboxsql.And(mayBeWrittenSince(g.Floor, next), fmt.Sprint(xid, " >= ", g.Floor)), g.Since)
		if dated { // after a restore that has left no trace, transaction ids are used again
			possible = append(possible, createdSince(t, g.Since, ahead))
		}
	} else if !g.Since.IsZero() {
		add(mayBeCommittedSince(t, g.Since), g.Since)
	}

	// The rows whose messages the stream has lost.
	if loss, lost := g.Losses[stream]; lost && loss.Whole {
		add("true", loss.Since)
	} else if lost {
		add(mayBeCommittedSince(t, loss.Since), loss.Since)
	}

	beforeEnd := "true"
	if g.Ceiling > 0 {
		beforeEnd = fmt.Sprint(xid, " < ", g.Ceiling)
		if dated { // an update gives a row a new xmin
			beforeEnd = outboxsql.Or(beforeEnd, t.Times().Created("<", g.Until))
		}
	}
	return rowsAtRisk{
		possible:      all(outboxsql.Or(possible...), beforeEnd),
		certain:       all(outboxsql.Or(certain...), beforeEnd),
		byTransaction: g.hasUsableFloor(next),
	}
}

// mayBeCommittedSince estimates from created_at which rows were committed since a time. Without that column or that time, any row may be.
func mayBeCommittedSince(t *outboxsql.Table, since time.Time) string {
	if t.CreatedName() == "" || since.IsZero() {
		return "true"
	}
	return t.Times().Ready(">=", since.Add(-LookBack))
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
func createdSince(t *outboxsql.Table, at time.Time, ahead time.Duration) string {
	if ahead == 0 {
		return t.Times().Ready(">", at)
	}
	offset := ahead.Truncate(zoneStep)
	notAhead := t.Times().ReadyAt() + " <= now() + interval '1 minute'"
	return outboxsql.Or(t.Times().Ready(">", at.Add(offset)), outboxsql.And(t.Times().Ready(">", at), notAhead))
}
