package start

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkCheckpointNotLost is for a slot that exists, at, without a checkpoint. If a stream holds events of the source, this is not a first start,
// and it returns that the checkpoint was lost. One read is no proof of that, so it reads again a second later. If that finds it, the start begins again.
func (s *Starter) checkCheckpointNotLost(ctx context.Context, at *slot.State) error {
	lost := s.checkNoEvents(ctx, at)
	if !errorpolicy.IsCoded(lost) { // nil, or a failed request
		return lost
	}
	if err := retry.Sleep(ctx, time.Second); err != nil {
		return err
	}
	cp, err := s.res.Conn.ReadCheckpoint(ctx, s.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if cp != nil {
		return instance.ErrStartAgain
	}
	return lost
}

// checkNoEvents returns an error if a stream holds events of the source. That error is an *exitcode.Error, by which callers tell it from a failed
// request. at is only for its text.
func (s *Starter) checkNoEvents(ctx context.Context, at *slot.State) error {
	for _, sc := range s.config.Streams {
		last, err := s.res.Conn.LastEvent(ctx, sc.Name, s.source.Subjects(sc.Name), s.sourceName())
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		if last != nil {
			return &exitcode.Error{
				Code: exitcode.NATS,
				Err: fmt.Errorf("read checkpoint of source %q: not found, but stream %s holds events of the source up to sequence %d (position %s), and slot %s is confirmed up to %s: NATS has lost the checkpoint",
					s.sourceName(), sc.Name, last.Seq, last.Position(), s.slotName(), at.Confirmed),
				Hint: incident.CheckpointLost.Advice() + ". Was key " + s.sourceName() + " of KV bucket " + publish.Bucket + " deleted, or restored?",
			}
		}
	}
	return nil
}

// checkSourceName calls CheckName before the session connects. If the role cannot read the system identifier by SQL, it is read
// from the replication connection of the start lock.
func (s *Starter) checkSourceName(ctx context.Context, srv *slot.Server) error {
	here := s.identity(srv)
	if here.SystemID == "" {
		stream, err := slot.ConnectOn(ctx, s.Lock, s.source.Slot)
		if err != nil {
			return err
		}
		here.SystemID = stream.System().ID
		if err := stream.Close(); err != nil {
			return err
		}
	}
	return s.res.Earlier().CheckName(ctx, here)
}

// checkOrder returns an error if this start publishes rows from the tables and no column defines their order. A first start with
// empty outboxes needs no such column.
func (s *Starter) checkOrder(ctx context.Context, found *findings, next pipeline.StartMode) error {
	sql := found.sql
	if next == pipeline.ModeReplay {
		return s.source.RequireOrder(ctx, sql, s.replayOptions(found.checkpoint).Unordered)
	}
	described, err := found.describe(ctx, s.source)
	if err != nil {
		return err
	}
	for _, o := range s.source.Outboxes {
		t := described.Fitting(o)
		if t == nil {
			continue
		}
		var unordered *outboxsql.OrderError
		if _, err := t.Order(); !errors.As(err, &unordered) {
			continue
		}
		rows, err := source.CountAll(ctx, sql, "SELECT count(*) FROM (SELECT"+t.From()+" WHERE "+t.Unpublished()+" LIMIT 1) AS one")
		switch {
		case err != nil:
			return fmt.Errorf("look for rows of %s: %w", o.Table.Name, err)
		case rows > 0:
			return &exitcode.Error{
				Code: exitcode.Usage, Err: unordered,
				Hint: unordered.Hint() + "; or set slot.snapshot: skip, and then publish the rows in the order of created_at: tidegate verify --repair --all --unordered",
			}
		}
	}
	return nil
}

// countRows counts the pending rows in the outboxes for the error that asks the operator whether to publish them. It returns the total, and a
// text with the number of each table. The total also decides how to start: see startState.first. Of a table that does not fit its mapping, all
// rows count.
func (s *Starter) countRows(ctx context.Context, found *findings) (int64, string, error) {
	sql := found.sql
	described, err := found.describe(ctx, s.source)
	if err != nil {
		return 0, "", err
	}

	var total int64
	var parts []string
	for _, o := range s.source.Outboxes {
		t := described.Fitting(o)
		from := o.Spec().From()
		if t != nil {
			from += " WHERE " + t.Unpublished()
		}
		n, err := source.CountAll(ctx, sql, "SELECT count(*)"+from)
		if err != nil {
			if fatal := errorpolicy.Fatal(err); fatal == nil {
				return 0, "", err
			}
			hint := slot.Explain(err)
			if grants := privilege.Advice(ctx, sql.PgConn(), s.source.Slot.Tables...); grants != "" {
				hint = grants + " or set slot.snapshot: skip if existing rows need not be published"
			}
			return 0, "", &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("count rows of %s: %w", o.Table.Name, err), Hint: hint}
		}
		total += n
		parts = append(parts, fmt.Sprintf("%s: %d", o.Table.Name, n))
	}
	return total, strings.Join(parts, ", "), nil
}
