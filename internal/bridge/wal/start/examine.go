package start

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The functions in this file let doctor report what Run would find and decide. They change nothing.

// examiner returns a starter for one question of a command. The checks remember what they find, so each question gets a new one.
func examiner(src *source.Source, conn *publish.Conn) *Starter {
	res := instance.NewResources(src)
	res.Conn = conn
	res.ForCommand = true
	return New(res)
}

// ReviewStream returns what Run would find out about a configured stream.
func ReviewStream(ctx context.Context, src *source.Source, conn *publish.Conn, stream string, cp *publish.Checkpoint) (*publish.Review, error) {
	for _, sc := range src.Config.Streams {
		if sc.Name == stream {
			return conn.ReviewStream(ctx, source.StreamConfig(sc, cp.MaxAge(stream)), src.Subjects(stream), cp.Records(stream))
		}
	}
	return nil, fmt.Errorf("review stream %s: it is not configured", stream)
}

// Refusal returns the error with which Run would refuse to start because of the slot, the checkpoint or existing rows. The
// caller has checked everything else.
func Refusal(ctx context.Context, src *source.Source, sql *pgx.Conn, conn *publish.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	state, err := examiner(src, conn).readState(ctx, &findings{sql: sql, server: srv, stored: cp})
	if err != nil {
		return err
	}
	_, err = state.decide()
	if replaying := (*replayingError)(nil); errors.As(err, &replaying) { // Run would stand by
		return &exitcode.Error{Code: exitcode.SlotLost, Err: err}
	}
	return err
}

// WillCopy reports whether the next start publishes rows from a snapshot, for which it needs a second walsender. If the slot is lost or
// dropped, the next start is the replay of a recovery. It returns an error if the start would be refused.
func WillCopy(ctx context.Context, src *source.Source, sql *pgx.Conn, conn *publish.Conn, srv *slot.Server, cp *publish.Checkpoint) (bool, error) {
	lost := source.LostSlot(errors.Join(srv.Problems(src.Slot)...))
	state, err := examiner(src, conn).readState(ctx, &findings{sql: sql, server: srv, stored: cp, lost: lost})
	if err != nil {
		return false, err
	}
	state.isReplay = true
	mode, err := state.choose()
	return mode.ReadsTables(), err
}

// HistoryError returns the error with which Run would end if checkpoint and server do not belong to one history, otherwise nil.
func HistoryError(cp *publish.Checkpoint, srv *history.Server) error {
	err := history.Compare(cp, srv)
	if parted := (*history.DivergedError)(nil); errors.As(err, &parted) {
		return errorpolicy.Fatal(parted)
	}
	return err
}

// DriftError returns the error with which Run would end because of changes to the publication or the tables since the checkpoint,
// even if they were reverted. It returns nil if no change can have left rows out.
func DriftError(ctx context.Context, src *source.Source, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	if cp == nil || cp.Catalog == nil || cp.Phase != "" {
		return nil
	}
	if err := drift.New(src).Begin(ctx, sql, srv, cp); errorpolicy.IsDrift(err) && errorpolicy.IsCoded(err) { // without an exit code it only concerns new outboxes
		return err
	}
	return nil
}

// OwnerError returns the error for a source that is published from another server, or for a slot that another source has read. It does
// not look for other pollers, because they would report that as a contest.
func OwnerError(ctx context.Context, src *source.Source, sql *pgx.Conn, conn *publish.Conn, srv *slot.Server) error {
	if err := records.Of(src, conn).CheckOwner(ctx, sql); err != nil {
		return err
	}
	if src.Polls() {
		return nil
	}
	slotIsUsable := srv.Slot != nil && !srv.Slot.Lost() && srv.Slot.Database == srv.Database
	if !slotIsUsable {
		return nil
	}
	probe := examiner(src, conn)
	if err := probe.readSlotOwnership(ctx, srv); err != nil || probe.ownsSlot {
		return err
	}
	if err := probe.res.FindServer(ctx, slotlock.None, sql); err != nil {
		return err
	}
	check := probe.checkUnread
	if srv.Slot.ActivePID != 0 {
		check = probe.checkHolder
	}
	if err := check(ctx, sql, srv); !errors.Is(err, instance.ErrStartAgain) {
		return err
	}
	return nil
}
