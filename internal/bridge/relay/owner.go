package relay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// findServer records the server that postgres.url leads to.
func (b *Relay) findServer(ctx context.Context, sql *pgx.Conn) (err error) {
	if b.Resources.Server, err = b.Resources.Source.ReadServer(ctx, sql); err == nil {
		b.Resources.Guard.Saw(&b.Resources.Server)
	}
	return err
}

// checkServer returns an error if the source is published from another server. If this one could go on from the checkpoint, the bridge waits
// instead, and the error is errStartAgain: during a failover the former primary may still be running. srv is nil with polling.
func (b *Relay) checkServer(ctx context.Context, srv *slot.Server) error {
	rival, err := b.Resources.Source.Records(b.Resources.Conn).FindRival(ctx, b.Resources.Guard, &b.Resources.Server)
	if rival == nil {
		b.Resources.Health.Clear(health.ProblemOwner)
		return err
	}
	if b.oneShot || b.replay != nil {
		return rival.Exit()
	}
	if err := b.Resources.Guard.Contest(ctx, b.Resources.Conn, rival); err != nil {
		b.Resources.Log.Warn("cannot tell the owner of the source about this bridge", "error", err)
	}
	if srv == nil || srv.Slot == nil || srv.Slot.Lost() {
		return rival.Exit()
	}
	if cp, err := b.Resources.Conn.ReadCheckpoint(ctx, rival.Source); err != nil {
		return errorpolicy.FromNATS(err)
	} else if history.Relate(cp, history.Named(srv, b.Resources.Source.Slot.Slot)).Foreign() {
		return rival.Exit()
	}
	if b.refused.At.IsZero() {
		b.Resources.Log.Error("standing by: the source has another owner", "reason", rival.Error(), "hint", rival.Hint())
	}
	b.refused = owner.Contest{Owner: rival.Owner, Rival: rival.Here, At: time.Now()}
	b.Resources.Health.Clear(health.ProblemSession)
	b.Resources.Health.SetRole(health.RoleStandby, rival.Owner.String())
	b.Resources.Health.Report(health.ProblemOwner, rival.Error()+"; "+rival.Hint())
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
		if note, err = b.Resources.Guard.LastContest(ctx, b.Resources.Conn); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	if !note.IsCopy(&b.Resources.Server, cp) || b.Resources.Guard.Reached(&note.Owner) { // the second: this process has followed a failover
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err:  fmt.Errorf("start source %q: it was published from %s while this server was running too, so this is a copy", b.Resources.Config.Source.Name, &note.Owner),
		Hint: "if this is another environment, " + owner.Separate + ". If it is to replace the other server, " + incident.OtherDatabase.Advice(),
	}
}

// savedWithin is how long a bridge may hold a slot before its checkpoint names that slot.
const savedWithin = 3 * time.Second

// checkHolder returns an error if a bridge of another source holds the slot. If NATS does not answer, checkUnread decides when the slot is free.
func (b *Relay) checkHolder(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	held := srv.Slot
	if b.hasHistory || held.Confirmed == 0 { // the second: it is being created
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
		if b.readHistory(ctx, srv) != nil || b.hasHistory || app != slot.AppName(b.Resources.Source.Slot.Slot) {
			return nil //nolint:nilerr // the checks of a standby report it
		}
	}
	return b.refuseSlot(ctx, sql, "a bridge holds it: "+b.slotReader)
}

// readHistory sets hasHistory if NATS has a checkpoint that names the slot or, without any checkpoint, an event of the source.
func (b *Relay) readHistory(ctx context.Context, srv *slot.Server) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if err := b.dialNATS(ctx); err != nil {
		return err
	}
	cp, err := owner.ReadCheckpoint(ctx, b.Resources.Conn, b.Resources.Config.Source.Name)
	if err == nil && cp == nil {
		err = b.checkNoEvents(ctx, &slot.State{})
	}
	if b.hasHistory = b.namesSlot(cp, srv) || errorpolicy.IsCoded(err); b.hasHistory {
		return nil
	}
	return err
}

func (b *Relay) namesSlot(cp *publish.Checkpoint, srv *slot.Server) bool {
	return history.Relate(cp, history.Named(srv, b.Resources.Source.Slot.Slot)).OfSlot()
}

// isUnproven reports whether nothing shows that a slot is this source's. The checkpoint of a first start names no slot until that is
// taken, but it names the server.
func (b *Relay) isUnproven(cp *publish.Checkpoint) bool {
	var begunOn owner.Server
	return cp == nil || cp.Identity.DatabaseOID == 0 && json.Unmarshal(cp.Server, &begunOn) == nil && !begunOn.Is(&b.Resources.Server)
}

// checkUnread returns an error if a free slot that is not proven to be this source's has been read by something else. One that an
// administrator has created for this source has not.
func (b *Relay) checkUnread(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	if b.slotReader != "" && !b.hasHistory {
		return b.refuseSlot(ctx, sql, "it was held by "+b.slotReader)
	}
	if srv.Version < 140000 { // it has no statistics of slots
		return nil
	}
	var sent int64
	if err := sql.QueryRow(ctx, "SELECT coalesce(sum(total_txns), 0)::bigint FROM pg_stat_replication_slots WHERE slot_name = $1", b.Resources.Source.Slot.Slot).Scan(&sent); err != nil || sent == 0 {
		return err
	}
	if cp, err := owner.ReadCheckpoint(ctx, b.Resources.Conn, b.Resources.Config.Source.Name); err != nil || !b.isUnproven(cp) { // another instance has just taken it
		return cmp.Or(errorpolicy.FromNATS(err), errStartAgain)
	}
	return b.refuseSlot(ctx, sql, fmt.Sprintf("it has sent %d transactions to another reader, or to this source before NATS lost its data", sent))
}

// refuseSlot returns the error for the slot of another source, and tells that source if the role may.
func (b *Relay) refuseSlot(ctx context.Context, sql *pgx.Conn, why string) error {
	if !b.oneShot && b.replay == nil {
		_, _ = sql.Exec(ctx, "SELECT pg_logical_emit_message(true, $1, $2::text)", owner.ContestPrefix(b.Resources.Source.Slot.Slot), b.Resources.Config.Source.Name)
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("take slot %s: source %q has no checkpoint of it, and %s; two readers of a slot would each get a part of the events", b.Resources.Source.Slot.Slot, b.Resources.Config.Source.Name, why),
		Hint: "if the slot is another environment's, set another slot.name, or correct postgres.url: see docs/environments.md. " + wipedHint +
			". After a move to other NATS servers, stop the slot's reader, and run tidegate recover --yes --dismiss",
	}
}

// wipedHint is for a slot that exists although NATS has no checkpoint of it.
const wipedHint = "If NATS has lost its data, " + incident.Command + " shows what can be restored, and with --yes restores it" + incident.AfterReset
