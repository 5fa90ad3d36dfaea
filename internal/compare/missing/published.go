package missing

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// PublishedAs describes under which message ids, and to which stream, an outbox is published, and which rows are older than that. It is
// stored as JSON. Table is "" if there is no record.
type PublishedAs struct {
	Table  string            `json:"table"`
	Keys   outboxsql.KeyForm `json:"keys"`
	Stream string            `json:"stream"`
	// OtherIDs is set if some rows may have been published under other message ids than they have now.
	OtherIDs bool `json:"other_ids,omitempty"`
	// RecordDeleted is set if there is no record, and an operator has deleted one to allow other ids. Next clears it.
	RecordDeleted bool `json:"-"`
	// Unrecorded is set by Next if there was no record.
	Unrecorded bool `json:"-"`
	// Redated is the highest time in the key of a row whose message may have another time in its key, or none.
	Redated time.Time `json:"redated,omitzero"`
	// Moved is when the outbox got another stream, name or id column. The messages of older rows cannot be found.
	Moved time.Time `json:"moved,omitzero"`
}

// Next returns what p becomes if the table is published to a stream as it is now.
// It stores nothing. Until a bridge has stored the result, each call finds the same change again, with a new Moved or Redated.
func (p PublishedAs) Next(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table, stream string) (next PublishedAs, err error) {
	next = p
	next.Table = t.Name
	next.Stream = stream
	next.Unrecorded = p.Table == ""
	next.RecordDeleted = false
	next.Keys, err = t.KeyForm()
	if err != nil {
		return next, err
	}
	inOtherStream := !next.Unrecorded && p.Stream != stream
	if p.RecordDeleted || inOtherStream { // the old messages cannot be found any more
		if err := conn.QueryRow(ctx, "SELECT now()").Scan(&next.Moved); err != nil {
			return next, err
		}
	}
	if next.Unrecorded || next.Keys.SameTime(p.Keys) {
		return next, nil
	}
	if next.Keys.IsDated() {
		next.Redated, err = newestTime(ctx, conn, t)
	}
	next.OtherIDs = p.OtherIDs || p.Keys.IsDated() || !next.Redated.IsZero()
	return next, err
}

// newestTime returns the highest time in the keys of a table, zero if none has a time.
// After a timeout, or if the role may not read the table, it returns zoneSlack from now, so that the existing rows count as redated.
func newestTime(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table) (time.Time, error) {
	key, err := outboxsql.NewestKey(ctx, conn, t)
	denied := pgerr.Is(err, pgerr.InsufficientPrivilege) // a slot needs no privilege on the table
	if outboxsql.TimedOut(err) || denied {
		return time.Now().Add(zoneSlack), nil
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("read the newest created_at of %s: %w", t.Name, err)
	}
	at, _ := timeOf(key)
	return at, nil
}

// MayHaveHad reports whether the row with a key may have been published under the key former. Ids can be reused, so the caller
// compares the aggregate or the content too.
func (p PublishedAs) MayHaveHad(key, former string) bool {
	if key == former {
		return true
	}
	if undated(key) != undated(former) {
		return false
	}
	// Only the times differ. Either keys have none any more, or created_at has changed since the row was written.
	return key == undated(key) || p.isRedated(key)
}

// isRedated reports whether the row with a key is from before a recorded change of created_at.
func (p PublishedAs) isRedated(key string) bool {
	return !p.Redated.IsZero() && createdBy(key, p.Redated)
}

// readPublishedAs returns the stored record with the changes that no bridge has recorded yet. If the stream is not the recorded one,
// a recovery concludes that the outbox has moved. tidegate verify does not, because it may compare the outbox with a mirror.
func (t *table) readPublishedAs(ctx context.Context, conn *pgx.Conn, w Window) (PublishedAs, error) {
	stream := t.As.Stream
	if w.Recovery {
		stream = t.Stream.Name
	}
	return t.As.Next(ctx, conn, t.sql, stream)
}

// PublishedAs returns how the i-th table is published now.
func (f *Found) PublishedAs(i int) PublishedAs { return f.sides[i].As }
