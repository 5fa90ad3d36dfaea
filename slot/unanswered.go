package slot

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/waitlimit"
)

// watchSilence has a statement of the connection that pc will open fail if its answer is lost, provided that ctx asks for it: see
// pgsession.WatchSilence. url is the configured one, before Config.Login has added credentials.
func (c Config) watchSilence(ctx context.Context, pc *pgconn.Config, url string) {
	if waitlimit.Watch(ctx, pc) {
		return
	}
	if silence, wanted := pgsession.WantedSilence(ctx); wanted {
		silence.Log = c.logger()
		silence.Login = func(ctx context.Context, connect func(url string) error) error { return c.login(ctx, url, connect) }
		silence.Watch(pc)
	}
}
