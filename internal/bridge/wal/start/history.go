package start

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recordLostHistory records that rows may have been passed over, before a new slot and its checkpoint hide the signs of that. It reports
// whether it has found any.
func (s *Starter) recordLostHistory(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn, o *pipeline.Options, cp *publish.Checkpoint) (bool, error) {
	r := s.res
	copiesAll := o.Mode == pipeline.ModeCopy && len(r.Source.LeftOut()) == 0
	switch {
	case o.Mode == pipeline.ModeReplay && o.Found == nil && r.Server.Differs(cp): // a restore may have left no other trace
		return true, s.doubtRows(ctx, lock, sql)
	case !isFirst(o.Mode) || copiesAll:
		return false, nil
	case cp != nil: // an interrupted first start
		gap, err := s.res.Records().ReadGap(ctx)
		return gap != nil && gap.Why == missing.HistoryLost, err
	case o.Found != nil:
		return false, nil
	}
	gap, err := s.res.Earlier().GapOfEarlierSlot(ctx)
	if gap == nil {
		return false, err
	}
	if err := s.checkSameSlot(ctx, sql, o.Found); err != nil {
		return false, err
	}
	return true, s.res.Records().Under(lock).RecordGap(ctx, gap)
}

// endLostHistory completes the records of recordLostHistory, once the slot and the boundaries exist.
func (s *Starter) endLostHistory(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn, mode pipeline.StartMode) error {
	if err := s.doubtRows(ctx, lock, sql); err != nil || !isFirst(mode) {
		return err
	}
	end := &missing.Gap{Why: missing.HistoryLost}
	if err := end.End(ctx, sql); err != nil {
		return err
	}
	return s.res.Records().Under(lock).RecordGap(ctx, end)
}

func (s *Starter) doubtRows(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn) error {
	return (&unsent.Recorder{Source: s.source, NATS: s.res.Conn, SQL: sql}).Doubt(ctx, lock, s.source.Kept())
}
