package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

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
func (b *Relay) checkCheckpointNotLost(ctx context.Context, at *slot.State) error {
	lost := b.checkNoEvents(ctx, at)
	if !errorpolicy.IsCoded(lost) { // nil, or a failed request
		return lost
	}
	if err := retry.Sleep(ctx, time.Second); err != nil {
		return err
	}
	cp, err := b.conn().ReadCheckpoint(ctx, b.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if cp != nil {
		return errStartAgain
	}
	return lost
}

// checkNoEvents returns an error if a stream holds events of the source. That error is an *exitcode.Error, by which callers tell it from a failed
// request. at is only for its text.
func (b *Relay) checkNoEvents(ctx context.Context, at *slot.State) error {
	for _, sc := range b.config.Streams {
		last, err := b.conn().LastEvent(ctx, sc.Name, b.source.Subjects(sc.Name), b.sourceName())
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		if last != nil {
			return &exitcode.Error{
				Code: exitcode.NATS,
				Err: fmt.Errorf("read checkpoint of source %q: not found, but stream %s holds events of the source up to sequence %d (position %s), and slot %s is confirmed up to %s: NATS has lost the checkpoint",
					b.sourceName(), sc.Name, last.Seq, last.Position(), b.slotName(), at.Confirmed),
				Hint: incident.CheckpointLost.Advice() + ". Was key " + b.sourceName() + " of KV bucket " + publish.Bucket + " deleted, or restored?",
			}
		}
	}
	return nil
}

// checkSourceName calls CheckName before the session connects. If the role cannot read the system identifier by SQL, it is read
// from a replication connection.
func (b *Relay) checkSourceName(ctx context.Context, srv *slot.Server) error {
	here := b.identity(srv)
	if here.SystemID == "" {
		stream, err := slot.Connect(ctx, b.source.Slot)
		if err != nil {
			return err
		}
		here.SystemID = stream.System().ID
		if err := stream.Close(); err != nil {
			return err
		}
	}
	return b.earlier().CheckName(ctx, here)
}

// checkOrder returns an error if this start publishes rows from the tables and no column defines their order. A first start with
// empty outboxes needs no such column.
func (b *Relay) checkOrder(ctx context.Context, sql *pgx.Conn, next pipeline.StartMode) error {
	if next == pipeline.ModeReplay {
		return b.source.RequireOrder(ctx, sql, b.replayOptions().Unordered)
	}
	for _, o := range b.source.Outboxes {
		t, err := o.Fitting(ctx, sql)
		if err != nil {
			return err
		}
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
func (b *Relay) countRows(ctx context.Context, sql *pgx.Conn) (int64, string, error) {
	var total int64
	var parts []string
	for _, o := range b.source.Outboxes {
		t, err := o.Fitting(ctx, sql)
		if err != nil {
			return 0, "", err
		}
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
			if grants := privilege.Advice(ctx, sql.PgConn(), b.source.Slot.Tables...); grants != "" {
				hint = grants + " or set slot.snapshot: skip if existing rows need not be published"
			}
			return 0, "", &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("count rows of %s: %w", o.Table.Name, err), Hint: hint}
		}
		total += n
		parts = append(parts, fmt.Sprintf("%s: %d", o.Table.Name, n))
	}
	return total, strings.Join(parts, ", "), nil
}
