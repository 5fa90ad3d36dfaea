package slotmonitor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Options configures Watch and Once. Both need Connect or Shared. Watch also needs Seen, Log and a positive Interval.
type Options struct {
	// Connect opens an ordinary connection to the slot's database.
	Connect func(context.Context) (*pgx.Conn, error)
	// Shared, if not nil, is used in place of Connect.
	Shared *pgsession.Shared
	// Slot is the slot of the configured bridge. It is reported even if it does not exist.
	Slot string
	// All adds every other permanent slot of the server.
	All      bool
	Interval time.Duration
	// Again triggers an extra look at once, because the last report is known to be out of date.
	Again    <-chan struct{}
	Limits   Limits
	Outboxes []outboxsql.Spec
	// Locks are known to last. The backlog leaves out the outboxes that they keep from being read.
	Locks pgsession.TableLocks
	// Publication is the one through which the bridge reads the outboxes. It is checked if the slot exists.
	Publication string
	// Bridge returns what the bridge that reads Slot reports about itself. If Bridge or its result is nil, no bridge answers.
	// It must return within readTimeout.
	Bridge func(context.Context) *Bridge
	// Stored returns an LSN up to which this process has stored or parked every row of Slot, or 0. It may be nil.
	Stored func() decoder.LSN

	// Heartbeat, if not nil, is sent every HeartbeatInterval while Beats allows it. An interval of 0 sends none.
	// Beats and HeartbeatFailed may be nil.
	Heartbeat         *Heartbeat
	HeartbeatInterval time.Duration
	Beats             func() bool
	HeartbeatFailed   func(error)

	// Seen receives the reports of each look, the configured slot first. If the server could not be read there are none, and err
	// is the reason.
	Seen func(reports []Report, err error)
	// SeenServer receives the state of the server before that, unless the look has failed. Once calls it too. It may be nil.
	SeenServer func(*Server)
	Log        *slog.Logger
}

// readTimeout is how long a step of a look may take. The count of the backlog has several.
const readTimeout = 10 * time.Second

// Watch looks at the slots at once, and then every interval until ctx ends. It needs Seen, Log and a positive Interval. It reconnects when the
// connection is lost. Only changes are logged, such as a lost connection or a slot's new level.
//
// Looks, heartbeats and the functions of o run in the caller's goroutine, so a slow one delays the others.
func Watch(ctx context.Context, o Options) {
	w := newWatcher(o)
	w.counter.reader = readerProgress{stored: o.Stored, maxWait: o.Interval / 2}
	defer w.close()

	ticker := time.NewTicker(o.Interval)
	defer ticker.Stop()
	var beats <-chan time.Time
	if o.Heartbeat != nil && o.HeartbeatInterval > 0 {
		beating := time.NewTicker(o.HeartbeatInterval)
		defer beating.Stop()
		beats = beating.C
	}

	w.check(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			w.check(ctx)
		case <-w.Again:
			w.check(ctx)
		case <-beats:
			w.beat(ctx)
		}
	}
}

// confirmedWithin is how long Once waits until an active bridge has confirmed the first look's snapshot.
const confirmedWithin = 4 * time.Second

// Once looks at least twice, with a pause of between, so that growth can be measured. It returns the reports of the last look, or the first
// error. While an active slot seems to have waiting rows, it goes on until a snapshot is confirmed, for about confirmedWithin at most. Without
// one, rows count as unpublished that were published seconds ago. Once sends no heartbeat, and uses neither Seen nor Log.
func Once(ctx context.Context, o Options, between time.Duration) ([]Report, error) {
	w := newWatcher(o)
	w.once = true
	w.counter.once = true
	defer w.close()
	reports, err := w.reports(ctx)
	for began := time.Now(); err == nil; {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(between):
		}
		reports, err = w.reports(ctx)
		uncertain := slices.ContainsFunc(reports, func(r Report) bool { return r.Active && r.hasWaitingRows() })
		confirmed := !w.counter.snapshots.proven.At.IsZero()
		if !uncertain || confirmed || time.Since(began) > confirmedWithin {
			break
		}
	}
	return reports, err
}

// watcher belongs to one goroutine.
type watcher struct {
	Options
	// once means that a command looks only briefly. An absent slot is then reported at once.
	once  bool
	began time.Time

	sql *pgsession.Shared
	// server is the pgsession.ServerRun of the last look.
	server  string
	last    *View
	history map[string]*History
	// archiving is the progress of the archiver over all looks.
	archiving *Archiving
	// opened holds when each open transaction was first seen.
	opened  map[string]time.Time
	counter backlogCounter
	levels  map[string]Level
	// seen means that the configured slot has existed at some look.
	seen bool
	// failed means that the last look failed.
	failed bool
	// lapsed means that it failed because the login was refused.
	lapsed bool
	// saidHidden means that the log has said that the server hides its WAL.
	saidHidden bool
	// heartbeatProblem says why the last heartbeat failed. It is kept so that only changes are logged.
	heartbeatProblem string
}

func newWatcher(o Options) *watcher {
	sql := o.Shared
	if sql == nil {
		sql = pgsession.NewShared(o.Connect, 0)
	}
	return &watcher{
		sql:     sql,
		Options: o, began: time.Now(), history: map[string]*History{}, opened: map[string]time.Time{}, levels: map[string]Level{},
		counter: backlogCounter{outboxes: o.Outboxes, locks: o.Locks},
	}
}

func (w *watcher) close() {
	if w.Shared == nil {
		w.sql.Reset()
	}
}

// check takes one look, and passes the reports or the error to Seen, unless ctx has ended.
func (w *watcher) check(ctx context.Context) {
	reports, err := w.reports(ctx)
	if ctx.Err() != nil {
		return
	}
	failed := err != nil
	lapsed := login.IsLapsed(err)
	if failed != w.failed || lapsed != w.lapsed {
		w.failed = failed
		w.lapsed = lapsed
		if failed {
			log := w.Log
			if hint := slot.Explain(err); hint != "" {
				log = log.With("hint", hint)
			}
			log.Warn("slot monitoring failed", "slot", w.Slot, "error", err)
		} else {
			w.Log.Info("slot monitoring resumed", "slot", w.Slot)
		}
	}
	if err == nil {
		w.logLevels(reports)
	} else if w.Heartbeat != nil {
		w.Heartbeat.forgetTrip()
	}
	w.Seen(reports, err)
}

// reports reads the server once, and returns a report for each watched slot.
// Each call adds to the histories and to the snapshots of the backlog. After an error, there is no report for any slot.
func (w *watcher) reports(unbounded context.Context) ([]Report, error) {
	ctx, cancel := context.WithTimeout(unbounded, readTimeout)
	defer cancel()
	conn, err := w.sql.Borrow(ctx)
	if err != nil {
		return nil, err
	}
	defer w.sql.Return(conn)

	server := pgsession.ServerRun(conn)
	if server != w.server {
		w.server = server
		w.counter.forget()
	}
	v, err := w.view(ctx, conn)
	if err != nil {
		return nil, err
	}
	w.last = v
	w.remember(v)

	var bridge *Bridge
	if w.Bridge != nil {
		bridge = w.Bridge(ctx)
	}

	var reports []Report
	for _, name := range w.watched(v) {
		s := v.Slot(name)
		r := w.measure(v, s, name)
		spilling, cancel := context.WithTimeout(unbounded, readTimeout)
		r.Spill, err = w.spill(spilling, conn, v, s)
		cancel()
		if err != nil {
			return nil, err
		}

		servesOutboxes := s != nil && name == w.Slot && len(w.Outboxes) > 0
		if servesOutboxes && !v.ReadOnly {
			if r.Backlog, err = w.counter.count(unbounded, conn, v, s); err != nil {
				return nil, err
			}
		}
		drift := ""
		if servesOutboxes {
			if drift, err = w.drift(unbounded, conn, bridge); err != nil {
				return nil, err
			}
		}

		w.setLevelAndCauses(&r, v, s, bridge, drift)
		if r.Own && v.Standby {
			r.noteStandby()
		}
		reports = append(reports, r)
	}

	if w.SeenServer != nil {
		w.SeenServer(w.serverOf(v))
	}
	return reports, nil
}

// noteStandby says that the report is not about the slot that the bridge reads, so no cause applies.
func (r *Report) noteStandby() {
	if r.Level == OK {
		r.Level = Warn
	}
	r.Reasons = slices.Insert(r.Reasons, 0, pgsession.ErrStandby.Error()+", so this is not the slot that the bridge reads")
	r.Causes = []Cause{}
}

// drift returns why the publication leaves outbox rows out; "" if it does not. Only the bridge, which may be nil, can tell a drop from a rename.
// It changes nothing. A transient error or a cancelled query is returned, and fails the look. Every other error counts as drift.
func (w *watcher) drift(ctx context.Context, conn *pgx.Conn, bridge *Bridge) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var tables []string
	for _, o := range w.Outboxes {
		if !bridge.ReportsDropped(o.Name) {
			tables = append(tables, o.Name)
		}
	}
	_, err := slot.EnsurePublication(ctx, conn, w.Publication, tables, false)
	if err == nil {
		return "", nil
	}
	if slot.Transient(err) {
		return "", err
	}
	if pgerr.Is(err, pgerr.QueryCanceled) {
		return "", err
	}
	return err.Error(), nil
}

// watched returns the names of the slots to report, the configured one first.
func (w *watcher) watched(v *View) []string {
	var all []string
	if w.Slot != "" {
		all = append(all, w.Slot)
	}
	for _, s := range v.Slots {
		if w.All && s.Name != w.Slot && !s.Temporary {
			all = append(all, s.Name)
		}
	}
	return all
}

// remember records what a single look does not show: the history of each slot, and when a transaction with a hidden start was
// first seen. It moves Since in v.Open back to that time. Afterwards, every slot of v has a history, which measure and spill rely on.
func (w *watcher) remember(v *View) {
	w.archiving = followArchiving(w.archiving, v)

	for name := range w.history {
		if v.Slot(name) == nil && !v.Standby { // The address may lead back to the primary.
			delete(w.history, name)
		}
	}
	for i := range v.Slots {
		s := &v.Slots[i]
		h := w.history[s.Name]
		if h == nil {
			h = &History{}
			w.history[s.Name] = h
		}
		h.Add(v.At, v.WAL, s)
	}

	opened := map[string]time.Time{}
	for i := range v.Open {
		o := &v.Open[i]
		key := fmt.Sprint(o.PID, " ", o.XID, " ", o.Prepared)
		if first, known := w.opened[key]; known && first.Before(o.Since) {
			o.Since = first
		}
		opened[key] = o.Since
	}
	w.opened = opened

	if v.Slot(w.Slot) == nil {
		w.counter.forget()
	} else {
		w.seen = true
	}
}

// measure returns a report without level and causes.
// s is nil if the slot does not exist. Inactive stays unknown if a brief look cannot tell since when the slot is idle. Watch then counts from
// its first look.
func (w *watcher) measure(v *View, s *Slot, name string) Report {
	r := Report{
		At: v.At, Slot: name, Own: name == w.Slot, Retained: Unknown(), Unconfirmed: Unknown(), Safe: Unknown(), Limit: Unknown(), Used: Unknown(),
		Spilled: Unknown(), Watched: Unknown(), Growth5m: Unknown(), Growth1h: Unknown(), ETA: Unknown(), Inactive: Unknown(), Reasons: []string{}, Causes: []Cause{},
	}
	if s == nil {
		return r
	}

	h := w.history[name]
	r.Exists = true
	r.ServerStarted = v.Started
	r.Type = s.Type
	r.Plugin = s.Plugin
	r.Database = s.Database
	r.Active = s.Holder != nil
	r.Holder = s.Holder
	r.WALStatus = s.WALStatus
	r.Invalid = s.Invalid
	r.Spilled = s.Spilled
	if s.Confirmed != 0 {
		r.Confirmed = s.Confirmed.String()
	}

	r.Restart = uint64(s.Restart)
	r.Retained = v.Retained(s)
	r.Unconfirmed = v.Unconfirmed(s)
	if s.Type == "physical" {
		r.Unconfirmed = Unknown()
	}

	r.Watched = Number(h.watched().Seconds())
	if !s.Lost() {
		r.Stalled = Number(max(v.At.Sub(h.moved), 0).Seconds())
		w.Limits.setLimitAndUsage(&r, v.Keep, s.Safe)
		r.Growth5m, r.Growth1h = h.Growth(shortWindow), h.Growth(longWindow)
		r.ETA = ETA(r.Safe, r.Growth5m, r.Growth1h)
	}

	if h.idleSinceKnown || !w.once || r.Active {
		r.Inactive = Number(h.inactive(v.At).Seconds())
	}
	r.Orphan = w.orphan(&r)
	return r
}

// orphan returns why a slot looks abandoned; "" if it does not.
// The configured slot never does. An unknown plugin only adds to the text.
func (w *watcher) orphan(r *Report) string {
	known := r.Type == "physical" || slices.Contains([]string{"pgoutput", "wal2json", "test_decoding", "decoderbufs"}, r.Plugin)
	long := w.Limits.Critical.Inactive > 0 && r.Inactive >= Number(w.Limits.Critical.Inactive.Seconds())
	switch {
	case r.Active || r.Slot == w.Slot:
		return ""
	case long && !known:
		return "inactive for " + units.Span(r.Inactive.Duration()) + ", and its plugin " + r.Plugin + " is unknown"
	case long:
		return "inactive for " + units.Span(r.Inactive.Duration())
	case !r.Inactive.Known():
		return "inactive for an unknown time"
	}
	return ""
}

// setLevelAndCauses completes a report that measure has begun. s is nil if the slot does not exist, and bridge if none answers.
func (w *watcher) setLevelAndCauses(r *Report, v *View, s *Slot, bridge *Bridge, drift string) {
	f := Facts{Drift: drift, View: v, Slot: s, Report: r, Mine: r.Slot == w.Slot, Once: w.once}
	settled := false
	if f.Mine {
		f.Bridge = bridge
	}

	if s != nil {
		h := w.history[r.Slot]
		f.Spilling = h.spilled(shortWindow) > 0
		f.ConfirmedUnchanged = !h.confirming(3 * w.Interval / 2)
		f.Confirming = h.confirming(3 * w.Interval)
		settled = h.settled(v.At) && r.Forecast().Known()
	} else if !w.seen && !w.once && time.Since(w.began) < w.Limits.Critical.Inactive {
		r.Level = OK // a first start: the bridge is about to create the slot
		r.Causes = Causes(f)
		return
	}

	r.Level, r.Reasons = w.Limits.Judge(r, settled)
	// A brief look cannot wait to see whether a reader comes.
	rowsLackReader := !r.Active && r.hasWaitingRows()
	if w.once && r.Level == OK && rowsLackReader {
		r.Level, r.Reasons = Warn, []string{"rows are waiting, and the slot is inactive"}
	}
	r.Causes = Causes(f)
}
