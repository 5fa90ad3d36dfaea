package remove

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

// readOwner reads whose the source is. Only the start time of the running server tells a database from its copies. Unless the last claim is this
// server's, it sets r.ownerDoubt, which becomes a risk. A checkpoint of another slot in this database is an error. It also sets r.here,
// r.checkpoint, r.hasUsedSlot, r.last, r.claimedAt and r.others for the later stages.
func (r *Removal) readOwner(ctx context.Context) (err error) {
	if r.here, err = owner.Read(ctx, r.sql); err != nil {
		return err
	}
	if err := records.Of(r.source, r.conn).CheckPolledFormat(ctx); err != nil {
		return err
	}
	if r.checkpoint, err = r.conn.ReadCheckpoint(ctx, r.Source); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if r.last, r.claimedAt, err = owner.LastClaim(ctx, r.conn, r.Source); err != nil {
		return errorpolicy.FromNATS(err)
	}
	r.hasUsedSlot = r.checkpoint != nil
	if r.checkpoint != nil && r.checkpoint.Identity.Slot == "" { // a refused start has left it, and polling may have followed
		polled, _, err := owner.PolledFrom(ctx, r.conn, r.Source)
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		r.hasUsedSlot = polled.Started.IsZero()
	}

	const unknown = ". A database that was reset, restarted or restored cannot be told from a copy of production"
	switch relation := history.Relate(r.checkpoint, history.Named(r.server, r.source.Slot.Slot)); {
	case relation == history.OtherSlot && r.checkpoint.Identity.Slot != r.source.Slot.Slot:
		return refusal("to remove that source, set slot.name: "+r.checkpoint.Identity.Slot,
			"source %s has slot %s, and the configuration names slot %s", r.Source, r.checkpoint.Identity.Slot, r.source.Slot.Slot)
	case r.last.Is(&r.here) && relation != history.OtherDatabase:
	case !r.last.Started.IsZero():
		differs := "whose server was started at " + r.here.Started.Format(time.RFC3339)
		if r.last.Started.Equal(r.here.Started) {
			differs = "which is a new or second database of that server"
		}
		r.ownerDoubt = fmt.Sprintf("source %s belongs to %s, which last used it at %s. This is database %q at %q, %s%s", r.Source, &r.last,
			r.claimedAt.UTC().Format(time.RFC3339), r.here.Database, r.here.Address, differs, unknown)
	case r.checkpoint != nil:
		r.ownerDoubt = fmt.Sprintf("source %s belongs to %s, on a server that an earlier release has not recorded%s", r.Source, r.checkpoint.Identity, unknown)
	default:
		r.ownerDoubt = fmt.Sprintf("NATS has no record that source %s belongs to database %q at %q. Unless NATS was reset, these things may be another environment's",
			r.Source, r.here.Database, r.here.Address)
	}

	r.others, err = r.readOthers(ctx)
	return err
}

// refuseOtherName refuses a reset if NATS records that the source belongs to a database of another name, unless that is certainly this one
// after a rename. A new server with the same name passes, because a recreated container looks like that. It sets r.recordedOwner.
func (r *Removal) refuseOtherName(ctx context.Context) error {
	name := r.last.Database
	if name != "" {
		r.recordedOwner = r.last.String()
	} else if r.checkpoint != nil && r.checkpoint.Identity.Database != "" { // an earlier release has recorded no server
		name = r.checkpoint.Identity.Database
		r.recordedOwner = fmt.Sprintf("database %q", name)
	}
	if name == "" || name == r.here.Database || r.last.Is(&r.here) {
		return nil
	}

	const hint = "if that is not your NATS server, correct nats.url or nats.context, and look for a leftover TIDEGATE_NATS_URL. " +
		"If both databases use that server, give this one its own source.name, stream and subjects: see docs/running.md#staging-and-production"
	return refusal(hint, "NATS at %s records that source %s belongs to %s, and this is database %q at %q",
		r.natsServer(), r.Source, r.recordedOwner, r.here.Database, r.here.Address)
}

// refuseRunning looks for a bridge in every way, because one that has lost a server shows only on the other one, or at its port. With a checkpoint
// of this server, the free slot suffices. Otherwise it watches the claim in NATS, which a running bridge renews. That can take as long as a lease.
func (r *Removal) refuseRunning(ctx context.Context) error {
	if r.ownsSlot() && r.server.Slot.ActivePID != 0 {
		return r.running("process %d of PostgreSQL reads its slot %s", r.server.Slot.ActivePID, r.source.Slot.Slot)
	}
	if _, err := bridgestatus.AskConfigured(ctx, r.source.Config, r.source.Config.HTTP.Listen); err == nil {
		return r.running("it answers at %s", r.source.Config.HTTP.Listen)
	}
	if r.source.Polls() {
		if err := r.refusePollers(ctx); err != nil {
			return err
		}
	}
	slotIsFree := r.hasUsedSlot && r.ownerDoubt == ""
	if slotIsFree {
		return nil
	}
	for end := time.Now().Add(r.last.Silence(r.claimedAt, !r.hasUsedSlot)); time.Now().Before(end); {
		if err := retry.Sleep(ctx, owner.RenewEvery/8); err != nil {
			return err
		}
		if err := r.refuseRenewed(ctx); err != nil {
			return err
		}
	}
	return nil
}

// refusePollers returns an error if PostgreSQL shows a session that polls the same rows for this source.
func (r *Removal) refusePollers(ctx context.Context) error {
	me, err := records.Of(r.source, r.conn).AsPoller(ctx)
	if err != nil {
		return err
	}
	peers, err := me.Ask(ctx, r.sql, time.Second)
	for _, peer := range peers {
		if peer.SameRows && strings.HasPrefix(r.Source, peer.Source) { // PostgreSQL may have cut the name short
			return r.running("it polls %s (%s)", peer.Table, peer.Session)
		}
	}
	return err
}

// refuseRenewed returns an error if a bridge has renewed its claim since readOwner.
func (r *Removal) refuseRenewed(ctx context.Context) error {
	server, at, err := owner.LastClaim(ctx, r.conn, r.Source)
	if err == nil && at.After(r.claimedAt) {
		return r.running("it publishes from %s", &server)
	}
	return errorpolicy.FromNATS(err)
}

func (r *Removal) running(format string, args ...any) error {
	return refusal("if it is yours, stop all its instances first. If this is a second environment, "+owner.Separate,
		"a bridge of source %s is running: %s", r.Source, fmt.Sprintf(format, args...))
}
