package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ErrStartAgain makes the relay inspect everything again, and start anew.
var ErrStartAgain = errors.New("start again")

// FindServer records the server that postgres.url leads to.
func (r *Resources) FindServer(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn) (err error) {
	if r.Server, err = r.Source.ReadServerOn(ctx, lock, sql); err == nil {
		r.Guard.Saw(&r.Server)
	}
	return err
}

// CheckServer returns an error if the source is published from another server. If this one could go on from the checkpoint, the bridge waits
// instead, and the error is ErrStartAgain: during a failover the former primary may still be running. srv is nil with polling.
func (r *Resources) CheckServer(ctx context.Context, srv *slot.Server) error {
	rival, err := r.Records().FindRival(ctx, r.Guard, &r.Server)
	if rival == nil {
		r.Health.Clear(health.ProblemOwner)
		return err
	}
	if r.ForCommand {
		return rival.Exit()
	}

	if err := r.Guard.Contest(ctx, r.Conn, rival); err != nil {
		r.Log.Warn("cannot tell the owner of the source about this bridge", "error", err)
	}
	if srv == nil || srv.Slot == nil || srv.Slot.Lost() {
		return rival.Exit()
	}
	cp, err := r.Conn.ReadCheckpoint(ctx, rival.Source)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if history.Relate(cp, history.Named(srv, r.Source.Slot.Slot)).Foreign() {
		return rival.Exit()
	}

	if r.refused.At.IsZero() {
		r.Log.Error("standing by: the source has another owner", "reason", rival.Error(), "hint", rival.Hint())
	}
	r.refused = owner.Contest{Owner: rival.Owner, Rival: rival.Here, At: time.Now()}
	r.Health.Clear(health.ProblemSession)
	r.Health.SetRole(health.RoleStandby, rival.Owner.String())
	r.Health.Report(health.ProblemOwner, rival.Error()+"; "+rival.Hint())
	return ErrStartAgain
}

// CheckNoCopy returns an error if this server was seen running beside the one that owns the source, which has stopped since.
func (r *Resources) CheckNoCopy(ctx context.Context, cp *publish.Checkpoint) error {
	note := r.refused
	if cp == nil || cp.Server == nil {
		return nil
	}
	if note.At.IsZero() {
		var err error
		note, err = r.Guard.LastContest(ctx, r.Conn)
		if !r.Server.Differs(cp) { // the owner is no copy, whatever the note says
			err = kvrecord.UnlessDamaged(err)
		}
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	if !note.IsCopy(&r.Server, cp) {
		return nil
	}
	if r.Guard.Reached(&note.Owner) { // this process has followed a failover
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err:  fmt.Errorf("start source %q: it was published from %s while this server was running too, so this is a copy", r.Config.Source.Name, &note.Owner),
		Hint: "if this is another environment, " + owner.Separate + ". If it is to replace the other server, " + incident.OtherDatabase.Advice(),
	}
}
