package service

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// sqlTurn is how long one check may keep another from the shared connection. It leaves a request for /status time for its rounds.
const sqlTurn = refreshAfter / 2

// briefTurn is sqlTurn with polling, where no request waits for the checks.
const briefTurn = 5 * time.Second

// shareSQL makes the recurring checks use one connection. With polling they are rare, so it is open only while one of them runs.
func (s *Service) shareSQL() {
	connect := func(purpose string) func(context.Context) (*pgx.Conn, error) {
		return func(ctx context.Context) (*pgx.Conn, error) {
			return source.ConnectPrimary(ctx, source.SlotConfig(s.config, s.log), purpose)
		}
	}
	if s.source.Polls() {
		s.source.Shared = pgsession.NewBrief(connect("checks"), briefTurn)
		return
	}
	s.source.Shared = pgsession.NewShared(connect(s.source.GuardPurpose()), sqlTurn)
}

// BeforeSession replaces the shared connection, because postgres.url may lead to another server by now.
func (s *Service) BeforeSession() {
	if s.source.Shared != nil {
		s.source.Shared.Reset()
		s.lastReport.outdated() // the monitor connects again, so that tidegate remove sees this instance
	}
}

// copySource returns a source for a background check, because sessions change the source of the resources.
func (s *Service) copySource() (*source.Source, error) {
	src, err := source.New(s.config, s.log)
	if err == nil {
		src.Shared = s.source.Shared
	}
	return src, err
}
