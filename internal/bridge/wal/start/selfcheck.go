package start

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// beginFor is how long a start may spend on the first cuts. An outbox that has got none by then is not verified until the first round.
const beginFor = 10 * time.Second

// beginVerifying takes the first cuts of the verification. A timeout closes sql. cp is nil at a first start.
func (s *Starter) beginVerifying(ctx context.Context, sql *pgx.Conn, cp *publish.Checkpoint, described source.Described) {
	if !s.source.VerifiesNewRows() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, beginFor)
	defer cancel()
	round := selfcheck.Round{Source: s.source, SQL: sql, NATS: s.res.Conn, Tally: s.res.Tally}
	if cp == nil {
		round.Begin(ctx, nil)
	} else {
		round.Resume(ctx, cp, described)
	}
}
