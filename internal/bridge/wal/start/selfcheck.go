package start

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// beginFor is how long a start may spend on the first cuts.
const beginFor = 2 * time.Second

// beginVerifying takes the first cuts of the verification. It has its own connection, because a timeout closes that. cp is nil at a first start.
func (s *Starter) beginVerifying(ctx context.Context, cp *publish.Checkpoint) {
	if !s.source.VerifiesNewRows() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, beginFor)
	defer cancel()
	sql, err := s.source.ConnectSQL(ctx, "selfcheck")
	if err != nil {
		return // the first round takes them
	}
	defer source.CloseSQL(ctx, sql)
	round := selfcheck.Round{Source: s.source, SQL: sql, NATS: s.res.Conn, Tally: s.res.Tally}
	round.Begin(ctx, cp)
}
