// Package recovery is tidegate recover. It observes a source, and carries out the plan of package incident with the code of accept,
// replay and repair.
package recovery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// decodeFor is how long PostgreSQL may take to show that it cannot decode the slot.
const decodeFor = 30 * time.Second

// Options are the operator's choices.
type Options struct {
	Dismiss bool          // do not publish rows that may have been published before
	All     bool          // publish every row that the streams lack
	Rate    float64       // rows a second at most; 0 is unlimited
	Timeout time.Duration // how long to wait for the bridge to catch up
	// OnlyPlan means that Apply will not be called.
	OnlyPlan bool

	Progress func(missing.Progress)
	OnDone   func(incident.Step, *Result) // called after each step, with the result so far
	// OnPlan is called when another plan has replaced the earlier one, before it is carried out.
	OnPlan func()

	// These may be nil. OnWhole is called before all rows are compared while new events wait, with a clause that says why. OnFlow is called
	// when they flow through a new slot. OnMore is called when a step has compared rows that the plan had not, before any is published.
	OnWhole func(why string)
	OnFlow  func()
	OnMore  func(More)
}

// Recovery is the plan for a source as it was found. The caller closes it.
type Recovery struct {
	*incident.Plan
	State incident.State
	// Compared is the comparison on which the plan rests. It is nil unless State.Counted is set.
	Compared []missing.Counts

	o          Options
	verifier   *verify.Verifier
	accepted   *accept.Acceptance
	lock       *slotlock.Lock        // the start lock while a step needs it, and otherwise slotlock.None
	memory     missing.Memory        // so that each stream is read once
	overtaken  int                   // see isOvertaken
	lastReplay *oldrows.ReplayResult // nil before the first
}

// Read inspects the source, counts the rows that its streams lack, and makes the plan. It changes nothing. Errors are
// *exitcode.Error.
func Read(ctx context.Context, cfg *config.Config, log *slog.Logger, o Options) (*Recovery, error) {
	v, err := verify.New(cfg, log)
	if err != nil {
		return nil, err
	}
	r := &Recovery{o: o, verifier: v, lock: slotlock.None}
	if err := r.read(ctx, false); err != nil {
		r.Close()
		return nil, errorpolicy.ToExit(err)
	}
	return r, nil
}

// Close closes the connections.
func (r *Recovery) Close() {
	r.verifier.Close()
	r.memory.Close()
	if r.accepted != nil {
		r.accepted.Close()
	}
}

// read sets the state and the plan. stuck is the knowledge that the slot cannot advance, which only reading it shows.
// It reads again if a bridge starts or ends meanwhile. If one ends during a later try, the result is a blocked plan, and no error.
func (r *Recovery) read(ctx context.Context, stuck bool) error {
	for try := 1; ; try++ {
		err := r.readOnce(ctx, stuck)
		if r.isOvertaken(err) {
			continue
		}
		if !errors.Is(err, verify.ErrNoBridge) { // it held the slot only for a moment, as one does that ends at each start
			return err
		}
		if try >= 2 {
			r.State.Rival = "stop the bridge: it takes slot " + r.State.SlotName + " again and again, and publishes nothing; its log says why"
			r.Plan = incident.Make(&r.State)
			return nil
		}
	}
}

// isOvertaken reports whether to look again, because a supervisor has started a bridge meanwhile. It counts these errors over the life of the
// Recovery, and is false after a few. Call it only once for an error.
func (r *Recovery) isOvertaken(err error) bool {
	const most = 5
	if !accept.IsOvertaken(err) && !errors.Is(err, start.ErrOvertaken) {
		return false
	}
	r.overtaken++
	return r.overtaken <= most
}

// readOnce replaces the state and the plan. If only the comparison fails, both are set all the same, and read goes on from that state.
func (r *Recovery) readOnce(ctx context.Context, stuck bool) error {
	r.o.Progress(missing.Progress{Doing: "checking the slot and the streams"})
	if err := r.readIncidents(ctx); err != nil {
		return err
	}

	s := &r.State
	*s = r.accepted.State
	r.Compared = nil
	s.Dismiss, s.All = r.o.Dismiss, r.o.All
	if stuck && s.Slot == incident.Free {
		s.Slot, s.SlotWhy = incident.Stuck, "it cannot pass the time in which the publication did not exist"
	}
	if s.Slot == incident.Free && s.Rival == "" {
		if why := source.Undecodable(ctx, r.verifier.Source.Config, decodeFor); why != "" {
			s.Slot, s.SlotWhy = incident.Stuck, why
		}
	}
	s.SlotIntact = s.SlotIntact && s.Slot != incident.Stuck

	if _, err := r.verifier.LeaveOutDropped(ctx); err != nil {
		return err
	}
	if err := r.readOutboxes(ctx); err != nil {
		return err
	}
	if err := r.readLost(ctx); err != nil {
		return err
	}
	s.Unused = staysUnused(s, r.verifier.Source.Config.Slot.Snapshot)

	var err error
	switch {
	case s.CanCount():
		err = r.count(ctx)
	case s.IsOnlyStopped() && r.o.OnlyPlan: // Apply compares anyway, while events flow
		err = r.countConfirmed(ctx)
	}
	r.Plan = incident.Make(s)
	return err
}

// staysUnused reports whether a source still counts as unused once its outboxes are read. Without any trace of the source, pending rows are the
// only sign that it may have lost both its slot and its NATS. slot.snapshot: skip explains such rows, and an old relay the marked ones,
// unless the operator asks for all.
func staysUnused(s *incident.State, snapshot string) bool {
	if s.All && slices.ContainsFunc(s.Outboxes, func(o incident.Outbox) bool { return o.DoneBefore > 0 }) {
		return false
	}
	hasPendingRows := slices.ContainsFunc(s.Outboxes, func(o incident.Outbox) bool { return o.Older > 0 })
	skipsThem := snapshot == "skip" && !s.All
	return s.Unused && (!hasPendingRows || skipsThem)
}

func (r *Recovery) readIncidents(ctx context.Context) error {
	a, err := accept.Read(ctx, r.verifier.Source.Config, r.verifier.Source.Log)
	if err != nil {
		return err
	}
	if r.accepted != nil {
		r.accepted.Close()
	}
	r.accepted = a
	return nil
}

func (r *Recovery) comparison(doubtful bool) verify.Options {
	return verify.Options{Window: missing.Window{Recovery: true, Doubtful: doubtful, All: r.o.All}, Timeout: r.o.Timeout, Progress: r.o.Progress, Memory: &r.memory}
}

// readOutboxes adds the outboxes, and the grants that the role lacks to read them. A bridge with a slot can run without those. For an unused
// source, Older gets the number of pending rows, from which readOnce decides whether it is really unused. So it does if an unfinished
// first start will skip those rows: it may have begun to copy them, and nothing is compared before it ends.
func (r *Recovery) readOutboxes(ctx context.Context) error {
	sql, err := r.verifier.Source.ConnectSQL(ctx, "recover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	described, err := r.verifier.Source.Describe(ctx, sql)
	if err != nil {
		return err
	}

	if r.State.Slot == incident.Free {
		free, _ := slot.FreeWalsenders(ctx, sql, r.State.SlotName) // if the role may not ask, the slot's rows go first
		r.State.OneWalsender = free < 2
	}

	for _, o := range r.verifier.Source.Outboxes {
		t := described.Fitting(o)
		out := incident.Outbox{Table: o.Table.Name, Stream: o.StreamName, Kept: o.Replayable() == nil, Dropped: o.IsDropped(), LeftNeedsWAL: o.LeftNeedsWAL()}
		if out.Kept {
			grants, err := grantsToRead(ctx, sql, o)
			if err != nil {
				return err
			}
			if r.State.Grants = append(r.State.Grants, grants...); len(grants) == 0 && t != nil {
				_, unordered := t.Order()
				out.Unordered, out.ReusesIDs = unordered != nil, t.ReusesIDs()
			}
		}
		mayHaveLostAll := r.State.Unused && r.State.Phase != incident.FirstStart
		skipsRest := !r.State.Unused && r.State.Phase == incident.FirstStart && r.verifier.Source.Config.Slot.Snapshot == "skip"
		if out.Kept && t != nil && (mayHaveLostAll || skipsRest) && len(r.State.Grants) == 0 {
			if out.Older, out.DoneBefore, err = countPendingAndDone(ctx, sql, t); err != nil {
				return err
			}
		}
		r.State.Outboxes = append(r.State.Outboxes, out)
	}
	return nil
}

// readLost adds the rows that were deleted before they were published.
func (r *Recovery) readLost(ctx context.Context) error {
	if r.State.Unused {
		return nil
	}
	all, err := r.verifier.Lost(ctx, false)
	for i := range r.State.Outboxes {
		o := &r.State.Outboxes[i]
		if lost := all[o.Table]; !lost.IsZero() {
			o.Deleted, o.DeletedText = lost.Rows, unsent.DescribeLost(o.Table, lost)
		}
	}
	return err
}

// countPendingAndDone counts the rows that are not marked as published, and those that are.
func countPendingAndDone(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (pending, done int64, err error) {
	count := "SELECT count(*)" + t.From() + " WHERE "
	if pending, err = source.CountAll(ctx, sql, count+t.Unpublished()); err != nil || t.MarkColumn() == "" {
		return pending, 0, err
	}
	done, err = source.CountAll(ctx, sql, count+outboxsql.And(t.Ours(), t.NotPending()))
	return pending, done, err
}

func grantsToRead(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (grants []string, err error) {
	missing, err := privilege.Missing(ctx, sql.PgConn(), privilege.ToRead(o.Table.Name))
	for _, grant := range missing {
		grants = append(grants, grant.Statement)
	}
	return grants, err
}
