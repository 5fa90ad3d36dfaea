// Package accept rebases a checkpoint that disagrees with the database or the streams, so that a bridge can resume.
package accept

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Acceptance is a plan to rebase the checkpoint. No bridge may run for the source until it is applied. The caller closes it.
type Acceptance struct {
	*history.Plan
	// State is what was found, without the outboxes.
	State incident.State
	// NoSlot is why the slot cannot be used; nil if it can. A replay must then follow.
	NoSlot error
	// KeepsNoRows means that a recovery has nothing to publish again: no outbox keeps its published rows, and no table can be copied.
	KeepsNoRows bool

	source      *source.Source
	drift       *drift.Monitor
	conn        *publish.Conn
	server      owner.Server
	found       *publish.Checkpoint // nil if there is none
	refusal     error               // why tidegate accept cannot apply the plan by itself
	discard     []parking.Ref       // parked rows of transactions that the database does not have, and of abandoned copies
	gap         *missing.Gap        // the rows that the slot has not delivered; nil if there are none
	whole       *missing.Gap        // the same with the rows that the streams have lost, and those after a lost slot
	doubted     []*source.Outbox    // outboxes for which no transaction id shows what the slot has sent
	replaced    bool                // see unsent.Recorder
	lostRecords *poller.LostRecords // of a polling source; otherwise nil
}

// Close closes the connection to NATS.
func (a *Acceptance) Close() {
	if a.conn != nil {
		a.conn.Close()
	}
}

// Check is Read for tidegate accept. It returns an error if a bridge holds the slot, or if the publication still leaves rows out.
// Without a usable slot, it returns one unless there is something to accept before a replay. Errors are *exitcode.Error.
func Check(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Acceptance, error) {
	a, err := Read(ctx, cfg, log)
	if err == nil && a.refusal != nil {
		a.Close()
		return nil, errorpolicy.ToExit(a.refusal)
	}
	return a, err
}

// Read finds what disagrees, and plans the new checkpoint. It writes nothing. Errors are *exitcode.Error.
func Read(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Acceptance, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	keepsNoRows := len(src.Kept()) == 0 && len(cfg.Tables) == 0
	a := &Acceptance{KeepsNoRows: keepsNoRows, source: src, drift: drift.New(src)}
	if src.Polls() {
		err = a.readPolled(ctx)
	} else {
		err = a.readWithSlot(ctx)
	}
	if err == nil {
		err = cmp.Or(a.readStreams(ctx), a.readTables(ctx))
	}
	if err != nil {
		a.Close()
		return nil, errorpolicy.ToExit(err)
	}
	return a, nil
}

// refuse records why tidegate accept cannot go on, unless an earlier reason is known. err may be nil.
func (a *Acceptance) refuse(err error) { a.refusal = cmp.Or(a.refusal, err) }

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
	cp, err := a.conn.ReadCheckpoint(ctx, a.source.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if err := records.Of(a.source, a.conn).CheckKind(ctx); err != nil {
		return err
	}
	if err := a.describeTables(ctx, cp); err != nil {
		return err
	}
	if a.setCheckpoint(cp, srv); a.State.Slot == incident.Held {
		return errorpolicy.FromNATS(a.checkHeld(ctx, cp))
	}
	if a.NoSlot != nil && history.Relate(cp, srv).OfDatabase() {
		srv.Confirmed = min(cp.Confirmable, srv.WALEnd)
	} else if a.NoSlot != nil {
		srv.Confirmed = srv.WALEnd
		a.refuse(a.NoSlot) // a replay of its own would not know where to begin
	}
	if cp == nil {
		if err := earlier.In(a.source, a.conn).CheckName(ctx, srv.Identity); err != nil {
			return err
		}
	}
	if err := a.alive(cp, srv, time.Now()); err != nil {
		a.refuse(err)
		a.State.Rival = errors.Unwrap(err).Error() + "; " + exitcode.Hint(err)
	}
	if err := a.findFork(ctx, cp, srv); err != nil {
		return err
	}
	a.source.RecallSubjects(cp)
	found, open, err := a.checkStreams(ctx, cp, srv)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	kept := cp // nil if it belongs to another database
	if !history.Relate(cp, srv).OfDatabase() {
		kept = nil
	}
	drifted, catalog, err := a.checkDrift(ctx, kept)
	if err != nil {
		return err
	}
	var events []history.Event
	var parked []*parking.Row
	if cp == nil || kept != nil {
		if events, err = srv.LackedEvents(ctx, a.source.Config.Source.Name, open); err != nil {
			return errorpolicy.FromNATS(err)
		}
		if parked, err = a.parkedForeign(ctx, srv); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	names := make([]string, len(parked))
	for i, r := range parked {
		names[i] = r.Table + ":" + r.ID
		a.discard = append(a.discard, r.Ref())
	}
	a.Plan = history.Rebase(a.source.Config.Source.Name, cp, srv, found, events, names, time.Now())
	a.Next.Catalog, a.Next.Server = catalog, a.server.Encode()
	if contest.IsCopy(&a.server, cp) {
		what := "the source was published from " + contest.Owner.String() + " while this server was running too"
		a.Findings = append(a.Findings, history.Finding{What: what, Lost: "the rows that only that server has"})
		a.State.Divergences = append(a.State.Divergences, incident.OtherDatabase.Incident(what+"; if this is another environment, do not go on, and "+owner.Separate))
	}
	if err := a.rebaseTables(ctx, kept, srv); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if drifted != nil {
		a.Findings = append(a.Findings, *drifted)
	}
	if lost := format1.Lost(kept, srv); lost != nil {
		a.Findings = append(a.Findings, *lost)
	}
	if len(a.Findings) == 0 {
		a.refuse(a.NoSlot)
	} else {
		a.gap = gapAfter(cp, srv, drifted != nil)
	}
	a.doubted, a.replaced = a.findDoubted(cp, srv), history.Relate(cp, srv) == history.OtherDatabase
	a.setDivergences(cp, srv, found, drifted)
	if err := a.findUnused(ctx, cp); err != nil {
		return err
	}
	return errorpolicy.FromNATS(a.findWholeGap(ctx, cp, srv, found))
}

// findOwner returns an error if the source is being published from another server or had other message ids, and otherwise the last contest.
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
	rival, err := records.Of(a.source, a.conn).FindRival(ctx, guard, &a.server)
	if err != nil {
		return owner.Contest{}, err
	}
	if rival != nil {
		return owner.Contest{}, rival.Exit()
	}
	contest, err := guard.LastContest(ctx, a.conn)
	return contest, errorpolicy.FromNATS(err)
}

func (a *Acceptance) findFork(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	if a.NoSlot != nil || !history.Relate(cp, srv).OfSlot() {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	return srv.FindFork(ctx, sql, a.source.Slot, cp)
}

// lately is the age up to which the checkpoint of another slot or database suggests that its bridge is running. A
// running bridge writes one at least about every ten seconds.
const lately = time.Minute

// alive returns an error if the checkpoint belongs to another slot or database whose bridge may
// be running. A checkpoint that names another server passes, because findOwner has watched it.
func (a *Acceptance) alive(cp *publish.Checkpoint, srv *history.Server, now time.Time) error {
	if cp == nil || a.server.Differs(cp) || history.Relate(cp, srv).OfSlot() || now.Sub(cp.WrittenAt).Abs() > lately {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: fmt.Errorf("the checkpoint of source %q belongs to %s, but this is %s; it was written at %s, so its bridge may still be running",
			cp.Source, cp.Identity, srv.Identity, cp.WrittenAt.UTC().Format(time.RFC3339)),
		Hint: "if this is another database, such as a copy of production, set another source.name. If it is the same database after an upgrade, stop the old bridge and try again in a minute",
	}
}

// Apply writes the rebased checkpoint, unless a bridge has started since. Requests to discard parked rows are written first, so
// that the next bridge finds them when it starts.
func (a *Acceptance) Apply(ctx context.Context) error {
	return errorpolicy.ToExit(a.apply(ctx, a.gap))
}

// ApplyToRestore is Apply for a recovery. The gap also covers what the streams have lost.
func (a *Acceptance) ApplyToRestore(ctx context.Context) error {
	return errorpolicy.ToExit(a.apply(ctx, a.whole))
}

func (a *Acceptance) apply(ctx context.Context, gap *missing.Gap) error {
	if err := a.forgetDismissal(ctx); err != nil {
		return err
	}
	if a.lostRecords != nil {
		if err := a.recordGap(ctx, gap); err != nil {
			return err
		}
		return errorpolicy.FromNATS(a.lostRecords.Remove(ctx, a.conn))
	}
	if len(a.Findings) == 0 {
		return nil
	}
	srv, err := a.idleSlot(ctx)
	if err != nil {
		return err
	}
	if err := a.checkFree(srv); err != nil {
		return err
	}
	points, err := publish.OpenCheckpoints(ctx, a.conn, a.source.Replicas(), jetstream.FileStorage)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	now, err := points.Load(ctx, a.Source)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if (now == nil) != (a.found == nil) || now != nil && !now.WrittenAt.Equal(a.found.WrittenAt) {
		return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("accept divergence: %w", errWritten), Hint: stopAll}
	}
	if err := a.recordGap(ctx, gap); err != nil {
		return err
	}
	if err := a.recordDoubts(ctx); err != nil {
		return err
	}
	if _, err := parking.Ask(ctx, a.conn, a.source.Config.Source.Name, parking.Discard, a.discard); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return errorpolicy.FromNATS(points.Save(ctx, a.Next))
}

var (
	errWritten = errors.New("the checkpoint was written in the meantime")
	errRunning = errors.New("a bridge is running")
)

// IsOvertaken reports whether Read or Apply has failed because a bridge took the slot after it was seen to be free.
func IsOvertaken(err error) bool {
	var refusal *pgconn.PgError
	return errors.Is(err, errWritten) || errors.Is(err, errRunning) || errors.As(err, &refusal) && refusal.Code == "55006" // object_in_use
}

const stopAll = "stop all instances of the bridge first"

// checkFree returns an error if a process holds the slot.
func (a *Acceptance) checkFree(srv *slot.Server) error {
	if srv.Slot == nil || srv.Slot.ActivePID == 0 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("accept divergence: slot %s is held by pid %d: %w", a.source.Slot.Slot, srv.Slot.ActivePID, errRunning),
		Hint: stopAll,
	}
}

// noticedWithin is how long the server may take to notice that a process has ended.
const noticedWithin = 3 * time.Second

// idleSlot returns the server's state. It sets NoSlot.
func (a *Acceptance) idleSlot(ctx context.Context) (*slot.Server, error) {
	leaving, cancel := context.WithTimeout(ctx, noticedWithin)
	defer cancel()
	for { // a bridge that ends at each start takes the slot again and again
		_ = slot.WaitFree(leaving, a.source.Slot, nil) // if the slot is still held, that is found below
		srv, err := a.readSlot(ctx)
		if err != nil || a.checkFree(srv) == nil || leaving.Err() != nil {
			return srv, err
		}
	}
}

func (a *Acceptance) readSlot(ctx context.Context) (*slot.Server, error) {
	sql, srv, err := a.source.Inspect(ctx)
	if a.NoSlot = source.LostSlot(err); a.NoSlot != nil {
		err = nil
	}
	if sql != nil {
		source.CloseSQL(ctx, sql)
	}
	if err != nil {
		return nil, err
	}
	if srv.Slot == nil {
		a.NoSlot = &slot.MissingSlotError{Slot: a.source.Slot.Slot}
	}
	return srv, nil
}

func (a *Acceptance) readServer(ctx context.Context) (*history.Server, error) {
	srv, err := a.idleSlot(ctx)
	if err != nil {
		return nil, err
	}
	a.setSlot(srv)
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.Connect(ctx, a.source.Slot)
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	return history.ServerOf(ctx, stream, srv, a.source.Slot.Slot)
}

// parkedForeign returns the parked rows of transactions that the server does not have.
func (a *Acceptance) parkedForeign(ctx context.Context, srv *history.Server) (rows []*parking.Row, err error) {
	all, err := parking.List(ctx, a.conn, a.source.Config.Source.Name)
	for _, r := range all {
		if r.State.Unresolved() && srv.Lacks(r.Position) != "" {
			rows = append(rows, r)
		}
	}
	return rows, err
}
