package status

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// LeftOut counts the newest rows of an outbox that its filter does not select.
type LeftOut struct {
	outboxsql.LeftOut

	Table string `json:"table"`
	// Unknown says why the rows were not counted.
	Unknown string `json:"unknown,omitempty"`
}

func (l LeftOut) String() string {
	if l.Unknown != "" {
		return "not known: " + l.Unknown
	}
	text := fmt.Sprintf("%d of the newest %s, by outboxes[].only", l.Rows, units.Rows(l.Sampled))
	if l.Stopped {
		text += fmt.Sprintf(". It selects none of the last %d; one has %s", l.Newest, l.Example)
	}
	return text
}

// CountLeftOut appends to LeftOut each outbox whose filter leaves rows out, or that cannot be read. It connects only for those with a filter.
// It does nothing if PostgreSQL was not reached, or the configuration describes no valid source.
func (s *Summary) CountLeftOut(ctx context.Context, cfg *config.Config) {
	ctx, cfg, cancel := cfg.WhileAnswered(ctx, silenceLimit)
	defer cancel()
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil || s.Facts.PostgresErr != nil {
		return
	}

	src.Outboxes = slices.DeleteFunc(src.Outboxes, func(o *source.Outbox) bool { return len(o.Table.Only) == 0 })
	if len(src.Outboxes) == 0 {
		return
	}

	var described source.Described
	db, unread := src.ConnectSQL(ctx, "status")
	if unread == nil {
		defer source.CloseSQL(ctx, db)
		described, unread = src.Describe(ctx, db)
	}

	for _, o := range src.Outboxes {
		found, err := LeftOut{Table: o.Table.Name}, unread
		if err == nil {
			found.LeftOut, err = s.readLeftOut(ctx, db, described, o)
		}
		if err != nil {
			s.LeftOut = append(s.LeftOut, LeftOut{Table: o.Table.Name, Unknown: err.Error()})
		} else if found.Rows > 0 {
			s.LeftOut = append(s.LeftOut, found)
		}
	}
}

func (s *Summary) readLeftOut(ctx context.Context, db *pgx.Conn, described source.Described, o *source.Outbox) (count outboxsql.LeftOut, err error) {
	if lock, locked := s.Facts.Locks.OnReads(o.Table.Name); locked {
		return count, errors.New(lock.Text)
	}
	t, err := described.Open(o)
	if err != nil {
		return count, err
	}

	err = outboxsql.Reading(ctx, db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, outboxsql.SetLocal("statement_timeout = '2s'", "row_security = off")); err != nil {
			return err
		}
		count, err = outboxsql.ReadLeftOut(ctx, tx, t)
		return err
	})
	return count, err
}
