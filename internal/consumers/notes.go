package consumers

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

// readNotes adds to each inbox what it has written down about itself, if the role may read that.
func (db *Database) readNotes(ctx context.Context, inboxes []inboxRow) error {
	if len(inboxes) == 0 || !db.reads("version.consumer", "version.aggregate", "version.version") {
		return nil
	}

	var batch pgx.Batch
	for _, c := range inboxes {
		batch.Queue(inboxnote.ReadSQL, c.Name, inboxnote.Names()).QueryRow(func(row pgx.Row) (err error) {
			c.notes, err = ScanNotes(row)
			c.delivers = c.notes[inboxnote.Deliver] == 1
			return err
		})
	}
	return db.Conn.SendBatch(ctx, &batch).Close()
}

// ScanNotes decodes the result of inboxnote.ReadSQL.
func ScanNotes(row pgx.Row) (notes inboxnote.Notes, err error) {
	var text string
	if err := row.Scan(&text); err != nil {
		return nil, err
	}
	err = json.Unmarshal([]byte(text), &notes)
	return notes, err
}

// Program returns the consumer's kind as its user knows it. That is "deliver" for the inbox of tidegate deliver.
func (id Identity) Program() string {
	if id.delivers {
		return "deliver"
	}
	return id.Kind
}

// hasRival reports whether an instance with other subjects stands by under the consumer's name.
func (c *Consumer) hasRival() bool { return c.notes.Within(inboxnote.RivalAt, inboxnote.RivalLasts) }

// wasSkipped reports whether an instance with the consumer's name and other subjects has been active, and has passed over events.
func (c *Consumer) wasSkipped() bool {
	return c.notes.Within(inboxnote.SkippedAt, inboxnote.ReportedFor)
}

// addNotedLosses adds the losses that inboxes have seen by themselves. The histories may have the same ones.
// It must follow compare, which overwrites Dropped and Lost.
func (s *survey) addNotedLosses() {
	for _, c := range s.Consumers {
		if !c.notes.Within(inboxnote.LostAt, RememberedFor) {
			continue
		}

		// An inbox notes a loss before it moves on, so what is dropped beyond its position is a further one.
		c.Dropped = max(c.Dropped, uint64(max(c.notes[inboxnote.Lost], 1))+c.unnoted)
		if stream := s.streams[c.Stream]; stream != nil && c.takesAll(stream) {
			c.Lost, c.ProbablyLost = true, false
		}
		if since := c.notes[inboxnote.LostSince]; c.LostSince.IsZero() && since > 0 && since <= s.At.Unix() {
			c.LostSince = time.Unix(since, 0).UTC()
		}
	}
}
