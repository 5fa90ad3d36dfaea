package accept

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// readWithSlot finds what keeps a source with a slot from resuming, and plans the checkpoint from which it can.
func (a *Acceptance) readWithSlot(ctx context.Context) error {
	srv, err := a.readServer(ctx)
	if err != nil {
		return err
	}
	if a.conn, err = a.source.DialNATS(ctx, publish.Hooks{}); err != nil {
		return errorpolicy.FromNATS(err)
	}
	contest, err := a.findOwner(ctx)
	if err != nil {
		return err
	}
	cp, err := a.readCheckpoint(ctx)
	if err != nil {
		return err
	}

	if err := a.claimSlot(cp); err != nil {
		return err
	}
	if err := a.leaveOutDropped(ctx); err != nil {
		return err
	}

	a.setCheckpoint(cp, srv)
	if a.State.Slot == incident.Held { // nothing is planned beside a bridge
		return errorpolicy.FromNATS(a.checkHeld(ctx, cp))
	}

	if a.NoSlot != nil {
		a.assumeConfirmed(cp, srv)
	}
	if err := a.checkName(ctx, cp, srv); err != nil {
		return err
	}
	if err := a.findFork(ctx, cp, srv); err != nil {
		return err
	}
	return a.plan(ctx, cp, srv, contest)
}

// readCheckpoint returns the source's checkpoint, or nil if it has none. It also refuses a source that NATS records with another source.kind, and
// calls describeTables, which must precede any use of the source's subjects.
func (a *Acceptance) readCheckpoint(ctx context.Context) (*publish.Checkpoint, error) {
	cp, err := a.conn.ReadCheckpoint(ctx, a.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if err := a.store().CheckKind(ctx); err != nil {
		return nil, err
	}
	return cp, a.describeTables(ctx, cp)
}

// assumeConfirmed gives a server without a usable slot the position from which the plan goes on.
func (a *Acceptance) assumeConfirmed(cp *publish.Checkpoint, srv *history.Server) {
	if history.Relate(cp, srv).OfDatabase() {
		srv.Confirmed = min(cp.Confirmable, srv.WALEnd)
		return
	}
	srv.Confirmed = srv.WALEnd
	a.refuse(a.NoSlot) // a replay of its own would not know where to begin
}

// findFork notes in srv whether its WAL differs from the one that the checkpoint was written for. Only the checkpoint's own slot can show that.
func (a *Acceptance) findFork(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	if a.NoSlot != nil || !history.Relate(cp, srv).OfSlot() {
		return nil
	}
	ledger, err := history.LedgerOf(cp)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	return srv.FindFork(ctx, sql, a.source.Slot, cp, ledger.Publication)
}

// plan compares the streams and the publication with the checkpoint, which may be nil. It sets the Plan, and what a recovery has to look for.
func (a *Acceptance) plan(ctx context.Context, cp *publish.Checkpoint, srv *history.Server, contest owner.Contest) error {
	var ofThisDatabase *publish.Checkpoint
	if history.Relate(cp, srv).OfDatabase() {
		ofThisDatabase = cp
	}

	a.source.RecallSubjects(cp)
	streams, open, err := a.checkStreams(ctx, cp, srv)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	drifted, catalog, err := a.checkDrift(ctx, ofThisDatabase)
	if err != nil {
		return err
	}

	if drifted != nil {
		if err := a.findRecreated(ctx, ofThisDatabase); err != nil {
			return err
		}
	}

	var undone undone
	if cp == nil || ofThisDatabase != nil { // the positions of another database say nothing about this one
		if undone, err = a.findUndone(ctx, srv, open); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	a.discard = undone.parked

	now, err := a.acceptTime(ctx, cp)
	if err != nil {
		return err
	}
	a.Plan = history.Rebase(a.sourceName(), cp, srv, streams, undone.events, undone.parkedNames, now)
	a.Next.WrittenAt = time.Now()
	a.Next.Catalog = catalog
	if pipeline.KeepsSlot(a.oldSlot, ofThisDatabase) && !pipeline.IsIntact(a.oldSlot, ofThisDatabase) { // the next start has to see the drift, for the rows' order
		a.Next.Catalog = cp.Catalog
	}
	a.Next.Server = a.server.Encode()
	if contest.IsCopy(&a.server, cp) {
		a.addCopy(contest)
	}
	if err := a.rebaseTables(ctx, ofThisDatabase, srv); err != nil {
		return errorpolicy.FromNATS(err)
	}

	// These two concern only outboxes. They are added after rebaseTables, because any earlier finding has all tables copied.
	if drifted != nil {
		a.Findings = append(a.Findings, *drifted)
	}
	if lost := format1.Lost(ofThisDatabase, srv); lost != nil {
		a.Findings = append(a.Findings, *lost)
	}

	if len(a.Findings) > 0 {
		a.gap = gapAfter(cp, srv, drifted != nil)
	} else {
		a.refuse(a.NoSlot) // there is nothing to accept, and a lost slot needs a replay
	}
	a.doubted = a.findDoubted(cp, srv)
	a.replaced = history.Relate(cp, srv) == history.OtherDatabase

	a.setDivergences(cp, srv, streams, drifted)
	if err := a.findUnused(ctx, cp); err != nil {
		return err
	}
	return errorpolicy.FromNATS(a.findWholeGap(ctx, cp, srv, streams))
}

// acceptTime returns the next AcceptedAt. It is the database's time, because it is compared with those of rows, gaps and verification.
// After a move to a server whose clock is behind, it still follows the last accept and the end of the open gap. Otherwise a bridge would
// take the new checkpoint for an older one, and an unfinished replay for a complete one. cp may be nil.
func (a *Acceptance) acceptTime(ctx context.Context, cp *publish.Checkpoint) (now time.Time, err error) {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return now, err
	}
	defer source.CloseSQL(ctx, sql)
	if err := sql.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&now); err != nil {
		return now, fmt.Errorf("read the server's time: %w", err)
	}

	if cp != nil && !now.After(cp.AcceptedAt) {
		now = cp.AcceptedAt.Add(time.Microsecond)
	}
	gap, err := a.store().ReadGap(ctx)
	if gap != nil && now.Before(gap.Until) {
		now = gap.Until
	}
	return now, err
}

// undone is what NATS holds of transactions that the server does not have, as after a restore or a failover to a standby that was behind.
type undone struct {
	events      []history.Event
	parked      []parking.Ref
	parkedNames []string // the same rows as "schema.table:id"
}

func (a *Acceptance) findUndone(ctx context.Context, srv *history.Server, streams []*publish.Stream) (found undone, err error) {
	if found.events, err = srv.LackedEvents(ctx, a.sourceName(), streams); err != nil {
		return found, err
	}

	rows, err := parking.List(ctx, a.conn, a.sourceName())
	if err != nil {
		return found, err
	}
	for _, r := range rows {
		if r.State.Unresolved() && srv.Lacks(r.Position) != "" {
			found.parked = append(found.parked, r.Ref())
			found.parkedNames = append(found.parkedNames, r.Table+":"+r.ID)
		}
	}
	return found, nil
}
