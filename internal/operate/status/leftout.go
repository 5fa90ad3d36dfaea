package status

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const leftOutTimeout = 3 * time.Second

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
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil || s.Facts.PostgresErr != nil {
		return
	}

	for _, o := range src.Outboxes {
		if len(o.Table.Only) == 0 {
			continue
		}
		count, err := readLeftOut(ctx, src, o)
		if err != nil {
			s.LeftOut = append(s.LeftOut, LeftOut{Table: o.Table.Name, Unknown: err.Error()})
		} else if count.Rows > 0 {
			s.LeftOut = append(s.LeftOut, LeftOut{Table: o.Table.Name, LeftOut: count})
		}
	}
}

func readLeftOut(ctx context.Context, src *source.Source, o *source.Outbox) (count outboxsql.LeftOut, err error) {
	ctx, cancel := context.WithTimeout(ctx, leftOutTimeout)
	defer cancel()

	db, err := src.ConnectSQL(ctx, "status")
	if err != nil {
		return count, err
	}
	defer source.CloseSQL(ctx, db)

	t, err := outboxsql.Open(ctx, db, o.Spec())
	if err != nil {
		return count, err
	}

	err = outboxsql.Reading(ctx, db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, outboxsql.SetLocal("statement_timeout = '2s'", "row_security = off")); err != nil {
			return err
		}
		count, err = t.LeftOut(ctx, tx)
		return err
	})
	return count, err
}
