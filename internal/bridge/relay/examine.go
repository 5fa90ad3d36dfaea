package relay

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
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The functions in this file let doctor report what Run would find and decide. They change nothing.

// ReviewStream returns what Run would find out about a configured stream.
func (b *Relay) ReviewStream(ctx context.Context, conn *publish.Conn, stream string, cp *publish.Checkpoint) (*publish.Review, error) {
	for _, sc := range b.config.Streams {
		if sc.Name == stream {
			return conn.ReviewStream(ctx, source.StreamConfig(sc), b.source.Subjects(stream), cp.Records(stream))
		}
	}
	return nil, fmt.Errorf("review stream %s: it is not configured", stream)
}

// StartError returns the error with which Run would refuse to start because of the slot, the checkpoint or existing rows. The
// caller has checked everything else.
func (b *Relay) StartError(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	_, err := b.startState(ctx, sql, srv, cp).decide()
	if replaying := (*replayingError)(nil); errors.As(err, &replaying) { // Run would stand by
		return &exitcode.Error{Code: exitcode.SlotLost, Err: err}
	}
	return err
}

// HistoryError returns the error with which Run would end if checkpoint and server do not belong to one history, otherwise nil.
func (b *Relay) HistoryError(cp *publish.Checkpoint, s *history.Server) error {
	err := history.Compare(cp, s)
	if parted := (*history.DivergedError)(nil); errors.As(err, &parted) {
		return errorpolicy.Fatal(parted)
	}
	return err
}

// DriftError returns the error with which Run would end because of changes to the publication or the tables since the checkpoint,
// even if they were reverted. It returns nil if no change can have left rows out.
func (b *Relay) DriftError(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	if cp == nil || cp.Catalog == nil || cp.Phase != "" {
		return nil
	}
	if err := drift.New(b.source).Begin(ctx, sql, srv, cp); errorpolicy.IsDrift(err) && errorpolicy.IsCoded(err) { // without an exit code it only concerns new outboxes
		return err
	}
	return nil
}

// OwnerError returns the error for a source that is published from another server, or for a slot that another source has read. It does
// not look for other pollers, because they would report that as a contest.
func (b *Relay) OwnerError(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, srv *slot.Server) error {
	if err := records.Of(b.source, conn).CheckOwner(ctx, sql); err != nil {
		return err
	}
	if b.source.Polls() {
		return nil
	}
	slotIsUsable := srv.Slot != nil && !srv.Slot.Lost() && srv.Slot.Database == srv.Database
	if !slotIsUsable {
		return nil
	}
	// The checks remember what they find, so they run on a relay of their own.
	probe := withResources(&instance.Resources{Source: b.source, Config: b.config, Log: b.log, Conn: conn, Guard: b.source.NewGuard()})
	probe.oneShot = true
	if err := probe.readSlotOwnership(ctx, srv); err != nil || probe.ownsSlot {
		return err
	}
	if srv.Slot.ActivePID != 0 {
		return probe.checkHolder(ctx, sql, srv)
	}
	if err := probe.findServer(ctx, sql); err != nil {
		return err
	}
	if err := probe.checkUnread(ctx, sql, srv); !errors.Is(err, errStartAgain) {
		return err
	}
	return nil
}
