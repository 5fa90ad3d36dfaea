package accept

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The functions in this file keep a recovery from taking the source's name away from another database.

// findOwner returns an error if the source is being published from another server or had other message ids, and otherwise the last contest.
// It also sets a.server.
func (a *Acceptance) findOwner(ctx context.Context) (owner.Contest, error) {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return owner.Contest{}, err
	}
	defer source.CloseSQL(ctx, sql)

	if err := earlier.In(a.source, a.conn).CheckIDs(ctx, sql); err != nil {
		return owner.Contest{}, err
	}
	if a.server, err = a.source.ReadServer(ctx, sql); err != nil {
		return owner.Contest{}, err
	}

	guard := a.source.NewGuard()
	rival, err := a.store().FindRival(ctx, guard, &a.server)
	if err != nil {
		return owner.Contest{}, err
	}
	if rival != nil {
		return owner.Contest{}, rival.Exit()
	}

	contest, err := guard.LastContest(ctx, a.conn)
	return contest, errorpolicy.FromNATS(err)
}

// addCopy reports that the source was published from another server while this one was running, so that one is a copy of the other.
func (a *Acceptance) addCopy(contest owner.Contest) {
	what := "the source was published from " + contest.Owner.String() + " while this server was running too"
	a.Findings = append(a.Findings, history.Finding{What: what, Lost: "the rows that only that server has"})
	a.diverges(incident.OtherDatabase.Incident(what + "; if this is another environment, do not go on, and " + owner.Separate))
}

// checkName looks for signs that source.name is wrong. Without a checkpoint, such a sign is an error. With one, it returns nil and records the
// sign, so that tidegate accept refuses and a recovery waits.
func (a *Acceptance) checkName(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	if cp == nil {
		return earlier.In(a.source, a.conn).CheckName(ctx, srv.Identity)
	}
	if err := a.checkAbandoned(cp, srv, time.Now()); err != nil {
		a.refuse(err)
		a.State.Rival = errors.Unwrap(err).Error() + "; " + exitcode.Hint(err)
	}
	return nil
}

// lately is the age up to which the checkpoint of another slot or database suggests that its bridge is running. A
// running bridge writes one at least about every ten seconds.
const lately = time.Minute

// checkAbandoned returns an error if the checkpoint belongs to another slot or database, or to a first start, whose bridge may be
// running. That is an *exitcode.Error, which checkName unwraps. cp must not be nil.
func (a *Acceptance) checkAbandoned(cp *publish.Checkpoint, srv *history.Server, now time.Time) error {
	relation := history.Relate(cp, srv)
	if relation.OfSlot() {
		return nil
	}
	if a.State.SlotLeftIn != "" { // its bridge would hold the slot
		return nil
	}
	if a.server.Differs(cp) { // findOwner has watched that server
		return nil
	}
	if now.Sub(cp.WrittenAt).Abs() > lately {
		return nil
	}

	if relation == history.Unnamed {
		return &exitcode.Error{
			Code: exitcode.Usage,
			Err: fmt.Errorf("the first start of source %q is unfinished; it began at %s, so its bridge may still be running",
				cp.Source, cp.WrittenAt.UTC().Format(time.RFC3339)),
			Hint: "let tidegate run finish that start, or try again in a minute",
		}
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: fmt.Errorf("the checkpoint of source %q belongs to %s, but this is %s; it was written at %s, so its bridge may still be running",
			cp.Source, cp.Identity, srv.Identity, cp.WrittenAt.UTC().Format(time.RFC3339)),
		Hint: "if this is another database, such as a copy of production, set another source.name. If it is the same database after an upgrade, stop the old bridge and try again in a minute",
	}
}
