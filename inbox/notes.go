package inbox

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

const (
	writeNotesSQL = `WITH written AS (INSERT INTO tidegate_inbox.version (consumer, aggregate, version)
			SELECT $1, key, value::bigint FROM jsonb_each_text($2::text::jsonb)
			ON CONFLICT (consumer, aggregate) DO UPDATE SET version = excluded.version RETURNING 1)
		SELECT count(*) FROM written WHERE ` + limitIdleSQL

	clearNotesSQL = `WITH cleared AS (DELETE FROM tidegate_inbox.version WHERE consumer = $1 AND aggregate ~ '^note [^/]*$' RETURNING 1)
		SELECT count(*) FROM cleared WHERE ` + limitIdleSQL
)

// readNotes returns the consumer's notes, and those with some more names. They are empty if it may keep none. The map is nil then.
func (c *Consumer) readNotes(ctx context.Context, conn Store, more ...string) (notes inboxnote.Notes, err error) {
	if c.mayNote {
		err = c.queryReserved(ctx, conn, []any{fromJSON{&notes}}, inboxnote.ReadSQL, c.cfg.Name, inboxnote.Names(more...))
	}
	return notes, err
}

// writeNotes stores some notes, and leaves the others as they are.
func (c *Consumer) writeNotes(ctx context.Context, conn Store, notes inboxnote.Notes) error {
	if !c.mayNote || len(notes) == 0 {
		return nil
	}
	return c.queryReserved(ctx, conn, []any{new(int)}, writeNotesSQL, c.cfg.Name, toJSON(notes))
}

// queryReserved is query on the connection of the lease. A cancelled statement would close that, and the lease could not be released.
func (c *Consumer) queryReserved(ctx context.Context, conn Store, dest []any, text string, args ...any) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.expiry)
	defer cancel()
	return query(ctx, conn, dest, text, args...)
}

// clearNotes removes the notes that a forgotten consumer of this name has left.
func (c *Consumer) clearNotes(ctx context.Context) error {
	if !c.mayNote {
		return nil
	}
	return query(ctx, c.store, []any{new(int)}, clearNotesSQL, c.cfg.Name)
}

// noteStart updates the notes at the beginning of a session.
func (s *session) noteStart(ctx context.Context, conn Store) error {
	var left []string
	for _, filter := range filtersOf(s.subjects) {
		left = append(left, leftNote(filter))
	}
	notes, err := s.readNotes(ctx, conn, left...)
	if err != nil {
		return err
	}

	changes, err := s.findSkipped(ctx, notes)
	if err != nil {
		return err
	}

	var delivers int64
	if s.receiver != nil {
		delivers = 1
	}
	if notes[inboxnote.Deliver] != delivers {
		changes[inboxnote.Deliver] = delivers
	}
	return s.writeNotes(ctx, conn, changes)
}
