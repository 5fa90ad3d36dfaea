package slot

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// watchSilence has a statement of the connection that pc will open fail if its answer is lost, provided that ctx asks for it: see
// pgsession.WatchSilence. url is the configured one, before Config.Login has added credentials.
func (c Config) watchSilence(ctx context.Context, pc *pgconn.Config, url string) {
	silence, wanted := pgsession.WantedSilence(ctx)
	if !wanted {
		return
	}

	application := pc.RuntimeParams["application_name"]
	silence.Log = c.logger()
	silence.Connect = func(ctx context.Context) (pg *pgconn.PgConn, err error) {
		err = c.login(ctx, url, func(url string) error {
			probe, err := Config{URL: url}.sqlConfig(application)
			if err != nil {
				return err
			}
			probe.AfterConnect = nil
			pg, err = pgconn.ConnectConfig(ctx, &probe.Config)
			return pgsession.Decisive(err)
		})
		return pg, err
	}
	silence.Watch(pc)
}
