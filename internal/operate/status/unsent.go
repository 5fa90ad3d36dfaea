package status

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// countUnsent counts the rows that nothing will publish, when no bridge has reported them. It adds what it can read.
func (s *Summary) countUnsent(ctx context.Context, cfg *config.Config) {
	var err error
	s.Facts.Unsent, err = readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) ([]slotmonitor.Unsent, error) {
		sql, err := src.ConnectSQL(ctx, "unsent")
		if err != nil {
			return nil, err
		}
		defer source.CloseSQL(ctx, sql)

		if len(s.Facts.Locks) > 0 { // they have been waited for already
			if err := pgsession.Set(ctx, sql.PgConn(), pgsession.Setting{Name: "lock_timeout", Value: "20ms"}); err != nil {
				return nil, err
			}
		}

		counter := unsent.Counter{Source: src, Timeout: silenceLimit / 3} // a slow statement ends before it counts as silence
		found, err := counter.Count(ctx, sql, conn)
		s.Skipped = counter.Skipped
		s.Uncounted = counter.Uncounted
		s.Verified = counter.Verified
		return found, err
	})

	// The counter names each table that it could not count, unless a server is out of reach.
	if err != nil && len(s.Uncounted) == 0 {
		s.Uncounted = []string{"rows that nothing publishes cannot be counted without both PostgreSQL and NATS"}
	}
}
