package start

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// savedWithin is how long a bridge may hold a slot before its checkpoint names that slot.
const savedWithin = 3 * time.Second

// checkHolder returns an error if a bridge of another source holds the slot. If NATS does not answer, checkUnread decides when the slot is free.
// Until the slot is known to be this source's, it notes the holder in s.slotReader for that, and may wait for savedWithin. nil means that the
// caller may stand by, also for a holder that is no bridge.
func (s *Starter) checkHolder(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	held := srv.Slot
	isBeingCreated := held.Confirmed == 0
	if s.ownsSlot || isBeingCreated {
		return nil
	}
	var app, from string
	err := sql.QueryRow(ctx, "SELECT application_name, concat_ws(', ', 'pid ' || pid, 'role ' || usename, host(client_addr)) FROM pg_stat_activity WHERE pid = $1",
		held.ActivePID).Scan(&app, &from)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	} else if err != nil {
		return err
	}
	s.slotReader = fmt.Sprintf("%q (%s)", app, from)
	for _, wait := range []time.Duration{0, savedWithin} {
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		if err := s.readSlotOwnership(ctx, srv); err != nil {
			return nil //nolint:nilerr // the checks of a standby report it
		}
		heldByBridge := app == slot.AppName(s.slotName())
		if s.ownsSlot || !heldByBridge {
			return nil
		}
	}

	if err := s.checkNoFirstStart(ctx, sql, srv); err != nil {
		return err
	}
	return s.refuseSlot(ctx, sql, "a bridge holds it: "+s.slotReader)
}

// checkNoFirstStart returns instance.ErrStartAgain if the holder of the slot may be making this source's first start, and is slow to save its
// checkpoint. Such a holder confirms nothing before that. So a bridge that has moved the slot without such a checkpoint is another source's.
func (s *Starter) checkNoFirstStart(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	held := srv.Slot
	now, err := s.readSlot(ctx, sql)
	if err != nil {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, s.res.Conn, s.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	movedByHolder := now != nil && now.ActivePID == held.ActivePID && now.Confirmed != held.Confirmed
	isStarting := history.IsIntention(cp) && !s.res.Server.Differs(cp)
	if (isStarting && !movedByHolder) || s.namesSlot(cp, srv) {
		s.health.SetRole(health.RoleStandby, s.slotReader)
		return instance.ErrStartAgain
	}
	return nil
}

// readSlotOwnership sets ownsSlot if NATS has a checkpoint that names the slot or, without any checkpoint, an event of the source. Otherwise it
// clears ownsSlot. It connects to NATS if that is needed.
func (s *Starter) readSlotOwnership(ctx context.Context, srv *slot.Server) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if err := s.res.DialNATS(ctx); err != nil {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, s.res.Conn, s.sourceName())
	if err == nil && cp == nil {
		err = s.checkNoEvents(ctx, &slot.State{})
	}
	foundEvents := errorpolicy.IsCoded(err) // that is how checkNoEvents reports them
	s.ownsSlot = s.namesSlot(cp, srv) || foundEvents
	if s.ownsSlot {
		return nil
	}
	return err
}

func (s *Starter) namesSlot(cp *publish.Checkpoint, srv *slot.Server) bool {
	return history.Relate(cp, history.Named(srv, s.slotName())).OfSlot()
}

// slotMayBeForeign reports whether nothing shows that a slot is this source's. The checkpoint of a first start names no slot until that is
// taken, but it names the server.
func (s *Starter) slotMayBeForeign(cp *publish.Checkpoint) bool {
	if cp == nil {
		return true
	}
	namesNoSlot := cp.Identity.DatabaseOID == 0
	return namesNoSlot && s.res.Server.Differs(cp)
}

// checkUnread returns an error if a free slot that is not proven to be this source's has been read by something else. One that an
// administrator has created for this source has not.
func (s *Starter) checkUnread(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	if s.slotReader != "" && !s.ownsSlot {
		return s.refuseSlot(ctx, sql, "it was held by "+s.slotReader)
	}
	if srv.Version < 140000 { // it has no statistics of slots
		return nil
	}
	var sent int64
	if err := sql.QueryRow(ctx, "SELECT coalesce(sum(total_txns), 0)::bigint FROM pg_stat_replication_slots WHERE slot_name = $1", s.slotName()).Scan(&sent); err != nil || sent == 0 {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, s.res.Conn, s.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if !s.slotMayBeForeign(cp) { // another instance has just taken the slot
		return instance.ErrStartAgain
	}
	transactions := units.Count(sent, "transaction", "transactions")
	return s.refuseSlot(ctx, sql, fmt.Sprintf("it has sent %s to another reader, or to this source before NATS lost its data", transactions))
}

// refuseSlot returns the error for the slot of another source, and tells that source if the role may.
func (s *Starter) refuseSlot(ctx context.Context, sql *pgx.Conn, why string) error {
	if !s.res.ForCommand {
		_, _ = sql.Exec(ctx, "SELECT pg_logical_emit_message(true, $1, $2::text)", owner.ContestPrefix(s.slotName()), s.sourceName())
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("take slot %s: source %q has no checkpoint of it, and %s; two readers of a slot would each get a part of the events", s.slotName(), s.sourceName(), why),
		Hint: "if the slot is another environment's, set another slot.name, or correct postgres.url: see docs/running.md#staging-and-production. " + wipedHint +
			". After a move to other NATS servers, stop the slot's reader, and run tidegate recover --yes --dismiss",
	}
}

// wipedHint is for a slot that exists although NATS has no checkpoint of it.
const wipedHint = "If NATS has lost its data, " + incident.Command + " shows what can be restored, and with --yes restores it"
