package start

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ErrOvertaken is why a command's replay ends that the source no longer needs. The command then looks at the source again.
var ErrOvertaken = errors.New("another process has recovered or removed the source in the meantime")

func overtaken() error {
	return &exitcode.Error{Code: exitcode.Usage, Err: ErrOvertaken, Hint: "run this command again"}
}

// MayReplaceSlot reports whether a lost slot is to be replaced. An interrupted replay is then continued.
func (s *Starter) MayReplaceSlot() bool {
	return s.Replay != nil || s.config.Slot.OnLost == "replay"
}

func (s *Starter) replayOnly() bool { return s.Replay != nil && !s.Replay.Follow }

// replayOptions returns s.Replay. A replay because of slot.on_lost uses the defaults. If it continues a recovery from a loss in NATS, it
// selects the rows as that does, and leaves the gap open for the comparison of tidegate recover.
func (s *Starter) replayOptions(cp *publish.Checkpoint) *oldrows.ReplayOptions {
	switch {
	case s.Replay != nil:
		return s.Replay
	case cp.HasIntactSlot():
		return &oldrows.ReplayOptions{Window: missing.Window{Recovery: true, Doubtful: !cp.Dismisses}, Unordered: true}
	}
	return &oldrows.ReplayOptions{}
}

// gapTimeout bounds the counting of rows for an error message. The outboxes that are left by then are shown as unknown.
const gapTimeout = 10 * time.Second

// describeGap returns, for the error of a refused start, how many rows of each outbox were created since the checkpoint. It first releases
// the start lock. Otherwise a bridge that is restarted after each refusal could keep tidegate recover from getting it.
func (s *Starter) describeGap(ctx context.Context, found *findings, cp *publish.Checkpoint) string {
	s.unlock()
	ctx, cancel := context.WithTimeout(ctx, gapTimeout)
	defer cancel()
	described, _ := found.describe(ctx, s.source) // without it, every count is unknown

	var parts []string
	for _, o := range s.source.Outboxes {
		if n, known := madeSince(ctx, found.sql, o, described.Fitting(o), cp.CommittedAt); known {
			parts = append(parts, fmt.Sprintf("%s: %s created since", o.Table.Name, units.Rows(n)))
		} else {
			parts = append(parts, o.Table.Name+": unknown")
		}
	}
	for _, name := range s.source.TableNames() {
		parts = append(parts, name+": unknown")
	}
	return strings.Join(parts, ", ")
}

// madeSince counts the rows of an outbox by created_at. known is false if t is nil, if it has no such column, or if the role cannot count
// the rows.
func madeSince(ctx context.Context, sql *pgx.Conn, o *source.Outbox, t *outboxsql.Table, since time.Time) (n int64, known bool) {
	if t == nil || t.CreatedName() == "" || o.Replayable() != nil {
		return 0, false
	}
	n, err := source.CountAll(ctx, sql, "SELECT count(*)"+t.From()+" WHERE "+outboxsql.And(t.Times().Created(">", since), t.Ours()))
	return n, err == nil
}

// ReplayNeeded reports whether a new slot is needed: the slot is lost or missing, or a replay was started and not finished.
// Otherwise a running bridge can publish the missing rows. It changes nothing, and returns an error if there is no checkpoint to
// replay from or no outbox keeps its rows. Errors are *exitcode.Error.
func ReplayNeeded(ctx context.Context, src *source.Source) (needed bool, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	if err := src.RequireKeptRows("replay"); err != nil && len(src.Tables) == 0 {
		return false, err
	}
	if src.Polls() { // there is no slot to replace
		return false, nil
	}

	sql, srv, err := src.Inspect(ctx)
	lost := source.LostSlot(err)
	if err != nil && lost == nil {
		return false, err
	}
	source.CloseSQL(ctx, sql)

	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	defer conn.Close()
	cp, err := conn.ReadCheckpoint(ctx, src.Config.Source.Name)
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	if history.UnlessRefused(cp, srv.Slot != nil) == nil {
		return false, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("replay source %s: no checkpoint: the source was never started, or NATS has lost it", src.Config.Source.Name),
			Hint: "start a new source with tidegate run; otherwise " + incident.CheckpointLost.Advice(),
		}
	}
	// With an unfinished replay, a slot that looks active may belong to a process that has died. That shows when the slot becomes
	// free.
	return cp.Phase == pipeline.PhaseReplay || srv.Slot == nil || lost != nil, nil
}
