package oldrows

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReplayOptions selects the rows that a replay publishes, and limits how fast.
type ReplayOptions struct {
	Window missing.Window
	// Unordered publishes rows by created_at if the table has no order column.
	Unordered bool
	// Rate is the most rows a second. With 0 there is no limit.
	Rate float64
	// Follow makes the process continue as the bridge after the replay.
	Follow   bool
	Progress func(missing.Progress)
	// Memory is that of the comparison for a recovery's plan, or nil.
	Memory *missing.Memory
	// Whole means that the plan has compared all rows, so that the replay need not try the gap alone.
	Whole bool
	// OnWhole is called if all rows have to be compared first, with a clause that says why. It may be nil.
	OnWhole func(why string)
	// Replan, if set, then receives a comparison that counts the doubtful rows, before any is published.
	Replan func(*missing.Found)

	// Result is the only output. CopyMissing runs deep inside a session, so it cannot return a result to the command.
	Result ReplayResult
}

// CopyMissing publishes the rows of a snapshot that the streams lack. left is the checkpoint with which the session began. It sets r.Result
// before it publishes the first row.
func (r *ReplayOptions) CopyMissing(ctx context.Context, s *pipeline.Session, from *Snapshot, left publish.Checkpoint) error {
	return from.read(ctx, s.Resources.Source, func(tx pgx.Tx) error {
		found, err := r.findMissing(ctx, s, from, &left)
		if err != nil {
			return err
		}
		defer func() { _ = found.Close() }()
		r.logResult(ctx, s, found, &left)

		late := event.LateReplay
		if left.HasIntactSlot() {
			late = event.LateRepair
		}
		return r.publish(ctx, &copier{session: s, from: from, late: late}, tx, found)
	})
}

// findMissing compares, sets r.Result, and records the gap unless the missing rows will close it. The caller closes the result.
func (r *ReplayOptions) findMissing(ctx context.Context, s *pipeline.Session, from *Snapshot, left *publish.Checkpoint) (*missing.Found, error) {
	src := s.Resources.Source
	hasOtherUse := len(src.Tables) > 0 || r.Window.Recovery || from.created == nil
	if err := src.RequireKeptRows("replay"); err != nil && !hasOtherUse {
		return nil, err
	}
	now, err := src.ConnectSQL(ctx, "snapshot_now")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, now)
	facts, err := r.readFacts(ctx, s, left)
	if err != nil {
		return nil, err
	}
	scope := repair.Scope{Window: r.Window, OnlyMissing: true, Memory: r.Memory, Recent: true, Progress: r.report(s)}
	c := repair.NewComparison(src, repair.Replay, scope, facts)
	c.Tx, c.Now, c.Upto = from.tx, now, from.upto
	c.InSlot = from.holds

	outcome := repair.Outcome{Purpose: repair.Replay, Window: r.Window, Open: facts.Open}
	r.Whole = r.Whole || left.HasIntactSlot() // a stream may have lost rows of any age
	found, err := r.compare(ctx, s, c, outcome.HasOtherGap())
	if errors.As(err, new(*pgconn.PgError)) { // such as a rewritten table, after which the start is tried again
		warnIfRewritten(s.Log, err)
		return nil, err
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}

	outcome.LeftOut = found.LeftOut()
	outcome.Partial = found.OnlyGap && !r.Window.Bounded() // otherwise the operator wants no older row
	if outcome.Partial {
		c.Gap.Why = missing.NotCompared
	}
	r.Result, err = newResult(ctx, s.Resources, c.Gap, found)
	r.Result.KeptSlot = from.created == nil
	err = cmp.Or(from.held.err, err)
	if err == nil && !outcome.ClosesGap() && !left.HasIntactSlot() { // with an intact slot, the gap is recorded already
		err = keepOpen(ctx, s, now, c.Gap)
	}
	if err != nil {
		return nil, errors.Join(err, found.Close())
	}
	return found, nil
}

// logResult says what the replay is about to publish, and what it cannot.
func (r *ReplayOptions) logResult(ctx context.Context, s *pipeline.Session, found *missing.Found, left *publish.Checkpoint) {
	inResult := notice.InResult.Mark(ctx)
	if n := r.Result.LeftOut; n > 0 {
		s.Log.WarnContext(inResult, "rows are left out: the streams lack them, but they may have been published before", "rows", n)
	}
	s.Log.Info("rows missing from the streams", "rows", r.Result.Missing, "not_examined", r.Result.NotExamined)
	for i := range found.Tables {
		t := &found.Tables[i]
		if !left.HasIntactSlot() {
			s.Log.WarnContext(inResult, "events of the gap are lost if their rows were already deleted; they cannot be counted", "table", t.Table, "since", r.Result.Gap.Since)
		}
		if t.WithoutID > 0 {
			s.Log.Warn("rows without an id cannot be compared with the stream; they are not replayed", "table", t.Table, "rows", t.WithoutID)
		}
	}
}

// keepOpen records a gap that the replay does not close.
func keepOpen(ctx context.Context, s *pipeline.Session, now *pgx.Conn, gap *missing.Gap) error {
	if err := gap.End(ctx, now); err != nil {
		return err
	}
	if err := records.Of(s.Resources.Source, s.Resources.Conn).Under(slotlock.None).RecordGap(ctx, gap); err != nil {
		return err
	}
	return s.Resources.ShowGap(ctx, slotlock.None)
}

// compare compares only the gap if that has proof, and otherwise all rows. otherGap means that an earlier incident has left a gap open. The
// gap is the range of transactions that the lost slot did not deliver, and missing.CompareGap decides about the proof.
// The caller closes the result.
func (r *ReplayOptions) compare(ctx context.Context, s *pipeline.Session, c missing.Comparison, otherGap bool) (*missing.Found, error) {
	beforeAll := func(why string) error { return r.beforeAll(ctx, s, c, why) }
	switch {
	case r.Whole || len(c.Sides) == 0:
	case !otherGap:
		return missing.CompareGapFirst(ctx, c, beforeAll)
	default:
		if err := beforeAll("an earlier gap is open"); err != nil {
			return nil, err
		}
	}
	return missing.Compare(ctx, c)
}

// beforeAll says why all rows are compared, and calls Replan. It then sets r.Whole, so that a replay that begins again does not plan again.
func (r *ReplayOptions) beforeAll(ctx context.Context, s *pipeline.Session, c missing.Comparison, why string) error {
	repair.AnnounceWhole(s.Log, r.OnWhole, why)
	if r.Replan == nil {
		return nil
	}
	c.Window.Doubtful, c.Recent = false, false
	counted, err := missing.Compare(ctx, c)
	if err != nil {
		return err
	}
	r.Replan(counted)
	r.Whole = true
	return counted.Close()
}

// readFacts reads the records for a comparison. An outbox that cannot be replayed is logged and left out.
func (r *ReplayOptions) readFacts(ctx context.Context, s *pipeline.Session, left *publish.Checkpoint) (facts repair.Facts, err error) {
	src, conn := s.Resources.Source, s.Resources.Conn
	for _, out := range src.Outboxes {
		if err := out.Replayable(); err != nil && !left.HasIntactSlot() {
			s.Log.Error("outbox is not replayed; its events since the checkpoint may be lost", "table", out.Table.Name, "reason", err.Error(),
				"since", left.CommittedAt, "hint", "let the application write them again")
		}
	}

	facts.Checkpoint = left
	stop := func(_ *source.Outbox, err error) error { return err }
	if facts.Sides, err = records.Of(src, conn).TablesAndStreams(ctx, src.Kept(), left, nil, stop); err != nil {
		return facts, err
	}
	for _, side := range facts.Sides {
		if side.RemovesConsumed() {
			s.Log.Warn("the stream removes consumed messages; selected rows that were consumed arrive again, under the same id", "table", side.Table.Name)
		}
	}
	err = facts.Read(ctx, src, conn)
	return facts, err
}

// publish publishes the rows that were found missing, at the configured rate.
func (r *ReplayOptions) publish(ctx context.Context, c *copier, tx pgx.Tx, found *missing.Found) error {
	s := c.session
	var count int64
	began := time.Now()
	report := r.report(s)
	for _, out := range s.Resources.Source.Kept() {
		err := found.ReadMissing(ctx, tx, out.Table.Name, s.Resources.Conn.MaxPayload(), func(row outboxsql.Row) error {
			count++
			report(missing.Progress{Doing: "publishing", Done: count, Of: r.Result.Missing})
			if err := retry.AtRate(ctx, began, count-1, r.Rate); err != nil {
				return err
			}
			return c.publish(ctx, out, row)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// report returns a function that passes progress to the caller, or logs it every ten seconds.
func (r *ReplayOptions) report(s *pipeline.Session) func(missing.Progress) {
	last := time.Now()
	return func(p missing.Progress) {
		if r.Progress != nil {
			r.Progress(p)
		} else if now := time.Now(); now.Sub(last) > 10*time.Second {
			last = now
			s.Log.Info("replaying", "doing", p.Doing, "done", p.Done, "of", p.Of)
		}
	}
}
