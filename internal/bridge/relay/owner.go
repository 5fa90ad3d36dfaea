package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// findServer records the server that postgres.url leads to.
func (b *Relay) findServer(ctx context.Context, sql *pgx.Conn) (err error) {
	if b.Resources.Server, err = b.source.ReadServer(ctx, sql); err == nil {
		b.guard.Saw(&b.Resources.Server)
	}
	return err
}

// checkServer returns an error if the source is published from another server. If this one could go on from the checkpoint, the bridge waits
// instead, and the error is errStartAgain: during a failover the former primary may still be running. srv is nil with polling.
func (b *Relay) checkServer(ctx context.Context, srv *slot.Server) error {
	rival, err := b.records().FindRival(ctx, b.guard, &b.Resources.Server)
	if rival == nil {
		b.health.Clear(health.ProblemOwner)
		return err
	}
	if b.isCommand() {
		return rival.Exit()
	}

	if err := b.guard.Contest(ctx, b.conn(), rival); err != nil {
		b.log.Warn("cannot tell the owner of the source about this bridge", "error", err)
	}
	if srv == nil || srv.Slot == nil || srv.Slot.Lost() {
		return rival.Exit()
	}
	cp, err := b.conn().ReadCheckpoint(ctx, rival.Source)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if history.Relate(cp, history.Named(srv, b.slotName())).Foreign() {
		return rival.Exit()
	}

	if b.refused.At.IsZero() {
		b.log.Error("standing by: the source has another owner", "reason", rival.Error(), "hint", rival.Hint())
	}
	b.refused = owner.Contest{Owner: rival.Owner, Rival: rival.Here, At: time.Now()}
	b.health.Clear(health.ProblemSession)
	b.health.SetRole(health.RoleStandby, rival.Owner.String())
	b.health.Report(health.ProblemOwner, rival.Error()+"; "+rival.Hint())
	return errStartAgain
}

// checkNoCopy returns an error if this server was seen running beside the one that owns the source, which has stopped since.
func (b *Relay) checkNoCopy(ctx context.Context, cp *publish.Checkpoint) error {
	note := b.refused
	if cp == nil || cp.Server == nil {
		return nil
	}
	if note.At.IsZero() {
		var err error
		note, err = b.guard.LastContest(ctx, b.conn())
		if !b.Resources.Server.Differs(cp) { // the owner is no copy, whatever the note says
			err = kvrecord.UnlessDamaged(err)
		}
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	if !note.IsCopy(&b.Resources.Server, cp) {
		return nil
	}
	if b.guard.Reached(&note.Owner) { // this process has followed a failover
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err:  fmt.Errorf("start source %q: it was published from %s while this server was running too, so this is a copy", b.sourceName(), &note.Owner),
		Hint: "if this is another environment, " + owner.Separate + ". If it is to replace the other server, " + incident.OtherDatabase.Advice(),
	}
}

// savedWithin is how long a bridge may hold a slot before its checkpoint names that slot.
const savedWithin = 3 * time.Second

// checkHolder returns an error if a bridge of another source holds the slot. If NATS does not answer, checkUnread decides when the slot is free.
// Until the slot is known to be this source's, it notes the holder in b.slotReader for that, and may wait for savedWithin. nil means that the
// caller may stand by, also for a holder that is no bridge.
func (b *Relay) checkHolder(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	held := srv.Slot
	isBeingCreated := held.Confirmed == 0
	if b.ownsSlot || isBeingCreated {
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
	b.slotReader = fmt.Sprintf("%q (%s)", app, from)
	for _, wait := range []time.Duration{0, savedWithin} {
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		if err := b.readSlotOwnership(ctx, srv); err != nil {
			return nil //nolint:nilerr // the checks of a standby report it
		}
		heldByBridge := app == slot.AppName(b.slotName())
		if b.ownsSlot || !heldByBridge {
			return nil
		}
	}
	return b.refuseSlot(ctx, sql, "a bridge holds it: "+b.slotReader)
}

// readSlotOwnership sets ownsSlot if NATS has a checkpoint that names the slot or, without any checkpoint, an event of the source. Otherwise it
// clears ownsSlot. It connects to NATS if that is needed.
func (b *Relay) readSlotOwnership(ctx context.Context, srv *slot.Server) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if err := b.dialNATS(ctx); err != nil {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, b.conn(), b.sourceName())
	if err == nil && cp == nil {
		err = b.checkNoEvents(ctx, &slot.State{})
	}
	foundEvents := errorpolicy.IsCoded(err) // that is how checkNoEvents reports them
	b.ownsSlot = b.namesSlot(cp, srv) || foundEvents
	if b.ownsSlot {
		return nil
	}
	return err
}

func (b *Relay) namesSlot(cp *publish.Checkpoint, srv *slot.Server) bool {
	return history.Relate(cp, history.Named(srv, b.slotName())).OfSlot()
}

// slotMayBeForeign reports whether nothing shows that a slot is this source's. The checkpoint of a first start names no slot until that is
// taken, but it names the server.
func (b *Relay) slotMayBeForeign(cp *publish.Checkpoint) bool {
	if cp == nil {
		return true
	}
	namesNoSlot := cp.Identity.DatabaseOID == 0
	return namesNoSlot && b.Resources.Server.Differs(cp)
}

// checkUnread returns an error if a free slot that is not proven to be this source's has been read by something else. One that an
// administrator has created for this source has not.
func (b *Relay) checkUnread(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	if b.slotReader != "" && !b.ownsSlot {
		return b.refuseSlot(ctx, sql, "it was held by "+b.slotReader)
	}
	if srv.Version < 140000 { // it has no statistics of slots
		return nil
	}
	var sent int64
	if err := sql.QueryRow(ctx, "SELECT coalesce(sum(total_txns), 0)::bigint FROM pg_stat_replication_slots WHERE slot_name = $1", b.slotName()).Scan(&sent); err != nil || sent == 0 {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, b.conn(), b.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if !b.slotMayBeForeign(cp) { // another instance has just taken the slot
		return errStartAgain
	}
	transactions := units.Count(sent, "transaction", "transactions")
	return b.refuseSlot(ctx, sql, fmt.Sprintf("it has sent %s to another reader, or to this source before NATS lost its data", transactions))
}

// refuseSlot returns the error for the slot of another source, and tells that source if the role may.
func (b *Relay) refuseSlot(ctx context.Context, sql *pgx.Conn, why string) error {
	if !b.isCommand() {
		_, _ = sql.Exec(ctx, "SELECT pg_logical_emit_message(true, $1, $2::text)", owner.ContestPrefix(b.slotName()), b.sourceName())
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("take slot %s: source %q has no checkpoint of it, and %s; two readers of a slot would each get a part of the events", b.slotName(), b.sourceName(), why),
		Hint: "if the slot is another environment's, set another slot.name, or correct postgres.url: see docs/environments.md. " + wipedHint +
			". After a move to other NATS servers, stop the slot's reader, and run tidegate recover --yes --dismiss",
	}
}

// wipedHint is for a slot that exists although NATS has no checkpoint of it.
const wipedHint = "If NATS has lost its data, " + incident.Command + " shows what can be restored, and with --yes restores it" + incident.AfterReset
