// Package accept rebases a checkpoint that disagrees with the database or the streams, so that a bridge can resume.
package accept

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/bridge/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/history"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Acceptance is a plan to rebase the checkpoint. No bridge may run for the source until it is applied. The caller closes it.
type Acceptance struct {
	*history.Plan
	source  *source.Source
	drift   *drift.Monitor
	conn    *publish.Conn
	points  *publish.Checkpoints
	discard []parking.Ref // parked rows of transactions that the database does not have, and of abandoned copies
	gap     *backfill.Gap // the rows that the slot has not delivered; nil if there are none
	// NoSlot is why the slot cannot be used; nil if it can. A replay must then follow.
	NoSlot error
	notes  *poller.LostNotes // of a polling source; otherwise nil
}

// Close closes the connection to NATS.
func (a *Acceptance) Close() {
	if a.conn != nil {
		a.conn.Close()
	}
}

// Survey finds what disagrees, and plans the new checkpoint. It writes nothing. It returns an error if a bridge holds the slot.
// Without a usable slot, it returns one unless there is something to accept before a replay. Errors are *exitcode.Error.
func Survey(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Acceptance, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	a := &Acceptance{source: src, drift: drift.New(src)}
	if err := a.survey(ctx); err != nil {
		a.Close()
		return nil, errorpolicy.ToExit(err)
	}
	return a, nil
}

func (a *Acceptance) connect(ctx context.Context) (err error) {
	if a.conn, err = a.source.DialNATS(ctx, publish.Hooks{}); err == nil {
		a.points, err = publish.OpenCheckpoints(ctx, a.conn, a.source.Replicas(), jetstream.FileStorage)
	}
	return errorpolicy.FromNATS(err)
}

func (a *Acceptance) survey(ctx context.Context) error {
	if a.source.Polls() {
		return a.surveyPolled(ctx)
	}
	srv, err := a.surveyServer(ctx)
	if err != nil {
		return err
	}
	if err := a.connect(ctx); err != nil {
		return err
	}
	cp, err := a.points.Load(ctx, a.source.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if a.NoSlot != nil {
		if cp == nil || !cp.Identity.SameDatabase(srv.Identity) { // nothing could be replayed
			return a.NoSlot
		}
		srv.Confirmed = min(cp.Confirmable, srv.WALEnd)
	}
	if cp == nil {
		if err := a.source.CheckName(ctx, a.conn, srv.Identity); err != nil {
			return err
		}
	}
	if err := alive(cp, srv, time.Now()); err != nil {
		return err
	}
	a.source.RecallSubjects(cp)
	found, open, err := a.surveyStreams(ctx, cp, srv)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	kept := cp // nil if it belongs to another database
	if cp != nil && !cp.Identity.SameDatabase(srv.Identity) {
		kept = nil
	}
	drifted, catalog, err := a.drift.Survey(ctx, kept)
	if err != nil {
		return err
	}
	var events []history.Event
	var parked []*parking.Row
	if cp == nil || kept != nil {
		if events, err = srv.LackedEvents(ctx, a.source.Config.Source.Name, cp, open); err != nil {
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
	a.Next.Catalog = catalog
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
		return a.NoSlot
	}
	if a.canRepair(open) {
		a.gap = gapAfter(cp, srv, drifted != nil)
	}
	return nil
}

// lately is the age up to which the checkpoint of another database suggests that its bridge is running. A
// running bridge writes one about every ten seconds.
const lately = time.Minute

// alive returns an error if the checkpoint belongs to another slot or database whose bridge may
// be running: that slot cannot be inspected from here.
func alive(cp *publish.Checkpoint, srv *history.Server, now time.Time) error {
	if cp == nil || cp.Identity == srv.Identity || now.Sub(cp.WrittenAt).Abs() > lately {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: fmt.Errorf("accept divergence: the checkpoint of source %q belongs to %s, but this is %s; it was written at %s, so its bridge may still be running",
			cp.Source, cp.Identity, srv.Identity, cp.WrittenAt.UTC().Format(time.RFC3339)),
		Hint: "if this is another database, such as a copy of production, set another source.name. If it is the same database after an upgrade, stop the old bridge and try again in a minute",
	}
}

// Apply writes the rebased checkpoint, unless a bridge has started since. Requests to discard parked rows are written first, so
// that the next bridge finds them when it starts.
func (a *Acceptance) Apply(ctx context.Context) error {
	if a.notes != nil {
		return errorpolicy.ToExit(errorpolicy.FromNATS(a.notes.Remove(ctx, a.conn)))
	}
	if _, err := a.idleSlot(ctx); err != nil {
		return errorpolicy.ToExit(err)
	}
	if err := a.recordGap(ctx); err != nil {
		return errorpolicy.ToExit(err)
	}
	if _, err := parking.Ask(ctx, a.conn, a.source.Config.Source.Name, parking.Discard, a.discard); err != nil {
		return errorpolicy.ToExit(errorpolicy.FromNATS(err))
	}
	return errorpolicy.ToExit(errorpolicy.FromNATS(a.points.Save(ctx, a.Next)))
}

// noticedWithin is how long the server may take to notice that a process has ended.
const noticedWithin = 3 * time.Second

// idleSlot returns the server's state. It returns an error if the slot is held, and sets NoSlot.
func (a *Acceptance) idleSlot(ctx context.Context) (*slot.Server, error) {
	leaving, cancel := context.WithTimeout(ctx, noticedWithin)
	defer cancel()
	_ = slot.WaitFree(leaving, a.source.Slot, nil) // if the slot is still held, that is found below
	sql, srv, err := a.source.Inspect(ctx)
	if a.NoSlot = source.LostSlot(err); err == nil || a.NoSlot != nil {
		err = a.source.DescribeTables(ctx, sql) // their subjects depend on it
	}
	if sql != nil {
		source.CloseSQL(ctx, sql)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case srv.Slot == nil:
		a.NoSlot = &exitcode.Error{
			Code: exitcode.SlotLost, Err: &slot.MissingSlotError{Slot: a.source.Slot.Slot},
			Hint: fmt.Sprintf("create the slot first: SELECT pg_create_logical_replication_slot('%s', '%s'); "+
				"rows committed before that are not published", a.source.Slot.Slot, slot.Plugin),
		}
	case srv.Slot.ActivePID != 0:
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("accept divergence: slot %s is held by pid %d: a bridge is running", a.source.Slot.Slot, srv.Slot.ActivePID),
			Hint: "stop all instances of the bridge first",
		}
	}
	return srv, nil
}

func (a *Acceptance) surveyServer(ctx context.Context) (*history.Server, error) {
	srv, err := a.idleSlot(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.Connect(ctx, a.source.Slot)
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	return history.ServerOf(ctx, stream, srv, a.source.Slot.Slot)
}

// surveyStreams inspects the streams of all outboxes and the bucket of parked rows, and changes nothing.
func (a *Acceptance) surveyStreams(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) (found []history.Stream, open []*publish.Stream, err error) {
	names := make([]string, 0, len(a.source.Config.Streams)+1)
	for _, sc := range a.source.Config.Streams {
		names = append(names, sc.Name)
	}
	for _, name := range append(names, publish.ParkedStream) {
		subjects := a.source.Subjects(name)
		if len(subjects) == 0 && name != publish.ParkedStream {
			continue
		}
		st, err := a.openStream(ctx, name, subjects)
		f := history.Stream{Name: name}
		if gone := (*publish.LostError)(nil); errors.As(err, &gone) {
			f.Missing = true
			if cp.Records(name) {
				gone.From, gone.To = max(1, cp.Fingerprints[name].First), cp.Newest(name)
				f.Lost = gone
			}
			found = append(found, f)
			continue
		}
		if err == nil {
			err = a.surveyStream(ctx, st, cp, srv, &f)
		}
		if err != nil {
			return nil, nil, err
		}
		found, open = append(found, f), append(open, st)
	}
	return found, open, nil
}

// openStream opens a stream, or the bucket of parked rows, without creating or changing it.
func (a *Acceptance) openStream(ctx context.Context, name string, subjects []string) (*publish.Stream, error) {
	if name == publish.ParkedStream {
		return a.conn.OpenParkedBucket(ctx, parking.Prefixes(a.source.Config.Source.Name)...)
	}
	return a.conn.OpenStream(ctx, name, subjects)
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

func (a *Acceptance) surveyStream(ctx context.Context, st *publish.Stream, cp *publish.Checkpoint, srv *history.Server, f *history.Stream) error {
	if cp == nil {
		cp = &publish.Checkpoint{}
	}
	st.ReadOnly(cp.Subjects[st.Name])
	watch := st.NewVerifier(cp.Fingerprints[st.Name])
	err := publish.ConfirmLoss(ctx, nil, func() error {
		err := watch.Check(ctx, cp.Streams[st.Name])
		if err == nil && st.Name == publish.ParkedStream {
			_, err = parking.ReadRows(ctx, a.conn, st, a.source.Config.Source.Name, cp)
		}
		return err
	})
	if errorpolicy.IsNotCovered(err) { // run adds the subjects, or reports them
		err = nil
	}
	if errors.As(err, &f.Lost) {
		watch, err = st.NewVerifier(publish.Fingerprint{}), nil
		if look := watch.Check(ctx, publish.Mark{}); !errorpolicy.IsNotCovered(look) {
			err = look
		}
	}
	if err != nil {
		return err
	}
	f.Fingerprint = watch.Fingerprint()
	state, err := st.Info(ctx)
	if err != nil {
		return err
	}
	f.Last = state.Last
	f.Before, err = history.Before(ctx, st, state, a.source.Config.Source.Name, func(p event.Position) bool { return p.Commit >= srv.Confirmed })
	return err
}
