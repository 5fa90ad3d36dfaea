// Package format1 upgrades the state of format 1: a checkpoint of version 1, with parked rows in the table tidegate.parked. It
// reads that table and never changes it.
package format1

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// State is the state of a source, which may be of format 1 wholly or in part.
type State struct {
	Source *source.Source
	SQL    *pgx.Conn
	NATS   *publish.Conn
	// Checkpoint is nil if there is none.
	Checkpoint *publish.Checkpoint
}

// doneKey returns the key that exists once all rows are copied. It is among the keys of rows, which the bridge may write, but has
// no state, so it is not taken for a row.
func (s *State) doneKey() string { return parking.Format1Key(s.Source.Config.Source.Name) }

// Upgrade brings the state to the current format. The outboxes' streams and the bucket of parked rows must be open, and points
// must have loaded the checkpoint. It may be interrupted at any point, and run by several instances at once.
func (s *State) Upgrade(ctx context.Context, lock *slotlock.Lock, points *publish.Checkpoints, srv *slot.Server) error {
	rows, err := s.pending(ctx)
	if err != nil {
		return err
	}

	if _, old := s.Checkpoint.Format1(); old {
		if err := s.checkHistory(ctx, lock, srv); err != nil {
			return err
		}
		// A bridge of format 1 refuses the new checkpoint, so it cannot publish a row that was copied already.
		if err := points.Save(ctx, lock, s.Checkpoint); err != nil {
			return errorpolicy.FromNATS(err)
		}
		s.Source.Log.Info("checkpoint upgraded from format 1")
		if rows, err = s.pending(ctx); err != nil { // such a bridge may have changed them until now
			return err
		}
	}
	if len(rows) == 0 {
		return nil
	}

	s.Source.Log.Info("copying parked rows from table tidegate.parked to NATS", "rows", len(rows))
	// No session begins before doneKey exists. After a crash, the next start adds the rows that are missing.
	if err := s.copyRows(ctx, rows); err != nil {
		return err
	}
	if err := s.create(ctx, &event.Message{Subject: s.doneKey()}); err != nil {
		return err
	}
	s.Source.Log.Info("parked rows copied; this source no longer uses table tidegate.parked", "rows", len(rows))
	return nil
}

// create writes the key in m.Subject, unless it exists.
func (s *State) create(ctx context.Context, m *event.Message) error {
	_, err := s.NATS.Put(ctx, m.Subject, m.Body, 0, m.Headers...)
	if errors.Is(err, publish.ErrChanged) {
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// pending returns the rows of the table, unless they were copied. It does not depend on the checkpoint's version, because the
// checkpoint may have been deleted or rebased.
//
// It returns no rows if the table is absent or empty. If the role may not read it, that is an error only if the checkpoint shows that rows
// were parked. Otherwise it is logged.
func (s *State) pending(ctx context.Context) ([]*row, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	const query = `SELECT quote_ident(current_user), has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE CASE WHEN n.nspname = 'tidegate' AND c.relname = 'parked' THEN pg_relation_size(c.oid) > 0 END`
	var role string
	var readable bool
	switch err := s.SQL.QueryRow(ctx, query).Scan(&role, &readable); {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("look for table tidegate.parked: %w", err)
	}

	done, err := s.NATS.Get(ctx, s.doneKey())
	failed := err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) // Without a bucket, nothing was copied yet.
	if done != nil || failed {
		return nil, errorpolicy.FromNATS(err)
	}
	if readable {
		return s.readRows(ctx)
	}

	grant := fmt.Sprintf("GRANT USAGE ON SCHEMA tidegate TO %s; GRANT SELECT ON tidegate.parked TO %[1]s", role)
	if upTo, _ := s.Checkpoint.Format1(); !upTo.IsZero() {
		return nil, &exitcode.Error{
			Code: exitcode.Postgres, Err: fmt.Errorf("read the parked rows of format 1: role %s may not read table tidegate.parked", role), Hint: grant,
		}
	}
	s.Source.Log.Warn("cannot read table tidegate.parked; if it has rows of this source, they are not published", "hint", grant)
	return nil, nil
}

// Parked returns a function that reports whether a row is parked or discarded in the table, and not yet in the bucket.
func (s *State) Parked(ctx context.Context) (func(table, key string) bool, error) {
	rows, err := s.pending(ctx)
	parked := map[[2]string]bool{}
	for _, r := range rows {
		if r.Run == "" {
			parked[[2]string{r.Table, r.ID}] = true
		}
	}
	return func(table, key string) bool { return parked[[2]string{table, event.KeyID(key)}] }, err
}

// checkHistory returns an error if the server lacks commits that have parked or released rows. A checkpoint that names another slot or
// database is an error too.
func (s *State) checkHistory(ctx context.Context, lock *slotlock.Lock, srv *slot.Server) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.ConnectOn(ctx, lock, s.Source.Slot)
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	server, err := history.ServerOf(ctx, stream, srv, s.Source.Slot.Slot)
	if err != nil {
		return err
	}
	if history.Relate(s.Checkpoint, server).Foreign() {
		return history.OfAnother(s.Checkpoint, server.Identity)
	}
	if f := Lost(s.Checkpoint, server); f != nil {
		return &exitcode.Error{Code: exitcode.Drift, Err: errors.New("upgrade checkpoint: " + f.What), Hint: incident.HistoryDiverged.Advice()}
	}
	return nil
}

// Lost returns a finding if the server lacks commits that have parked or released rows, as after a failover; otherwise nil.
func Lost(cp *publish.Checkpoint, server *history.Server) *history.Finding {
	last, _ := cp.Format1()
	if last.IsZero() {
		return nil
	}
	// last is an end of the WAL, and Lacks expects an LSN within it.
	last.Commit--
	if server.Lacks(last) == "" {
		return nil
	}
	return &history.Finding{
		What: fmt.Sprintf("rows were parked in table tidegate.parked by commits up to %s on timeline %d, which this server does not have", last.Commit+1, last.Timeline),
		Lost: "the rows that those commits have parked; tidegate verify --repair publishes them from the outbox table",
	}
}

// RequireUpgraded returns an error if the checkpoint is of format 1, for commands that rely on the bucket of parked rows.
func RequireUpgraded(cp *publish.Checkpoint) error {
	if _, old := cp.Format1(); !old {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("read parked rows of source %q: they are still in table tidegate.parked (format 1)", cp.Source),
		Hint: "stop the older bridge, and start this version: tidegate run copies them to NATS (docs/upgrade.md)",
	}
}
