package relay

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// sqlTurn is how long one check may keep another from the shared connection. It leaves a request for /status time for its rounds.
const sqlTurn = refreshAfter / 2

// shareSQL makes the recurring checks use one connection.
func (b *Relay) shareSQL() {
	b.source.Shared = pgsession.NewShared(func(ctx context.Context) (*pgx.Conn, error) {
		return source.ConnectPrimary(ctx, source.SlotConfig(b.config, b.log), b.source.GuardPurpose())
	}, sqlTurn)
}

// renewSharedSQL replaces the shared connection before a session, because postgres.url may lead to another server by now.
func (b *Relay) renewSharedSQL(ctx context.Context) {
	if b.source.Shared != nil {
		b.source.Shared.Reset(ctx)
		b.lastReport.outdated() // the monitor connects again, so that tidegate remove sees this instance
	}
}

// copySource returns a source for a background check, because sessions change the source of the relay.
func (b *Relay) copySource() (*source.Source, error) {
	src, err := source.New(b.config, b.log)
	if err == nil {
		src.Shared = b.source.Shared
	}
	return src, err
}
