package poller

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Starter begins the sessions of a polling source, and keeps what one session leaves to the next. It owns its fields, and only the
// goroutine that calls Run changes them. Its background checks read res and fitness.
type Starter struct {
	res     *instance.Resources
	fitness *fitness.Checker
	streams Streams
	// presence answers other instances that ask who polls these tables. Each session gets a new one. stopStandIn ends the
	// goroutine that gives those answers until the workers run: see standIn.
	presence    *presence
	stopStandIn func()
	// hasPolled is set once a session of this process has opened its outboxes: see mayFail.
	hasPolled bool
	// stopped holds the final setbacks of earlier sessions. Each new session begins with them.
	stopped map[string]setback
	// searchWasCut is set if a session has ended while searchRollback was running. The search may have held the role's last connection, so
	// the next session goes without it.
	searchWasCut bool
	undone       undoneSearch
}

// NewStarter returns a starter. Nothing is connected yet.
func NewStarter(res *instance.Resources) *Starter {
	return &Starter{res: res, fitness: fitness.New(res.Config, res.Link, res.Permissions), stopStandIn: func() {}}
}

// Run publishes without a slot until something fails. Other instances may do the same at the same time.
func (s *Starter) Run(ctx context.Context) error {
	if err := s.res.DialNATS(ctx); err != nil {
		return err
	}
	if err := s.streams.CheckWiped(ctx, s.res); err != nil {
		return err
	}
	sql, err := s.res.Source.ConnectSQL(ctx, "poll")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := s.checkOwner(ctx, sql); err != nil {
		return err
	}
	if !s.presence.hasToken() || s.res.ForCommand { // a first start has to write early, and a command saves connections
		if err := s.askAndWait(ctx, sql); err != nil {
			return err
		}
		return s.start(ctx, sql)
	}

	asked, ctx := askBeside(ctx, sql, s.askWhileReading)
	defer asked.close()
	s.presence.question = asked
	second, err := s.res.Source.ConnectSQL(ctx, "poll")
	if err == nil {
		err = s.start(ctx, second)
	}
	return cmp.Or(asked.wait(), err) // another source's tables may fail any other check too
}

// start makes the remaining checks on sql, which it closes, and runs the session.
func (s *Starter) start(ctx context.Context, sql *pgx.Conn) error {
	found, err := s.checkPolling(ctx, sql)
	source.CloseSQL(ctx, sql)
	defer s.stopStandIn()
	if err != nil {
		return err
	}
	cp, err := s.streams.Load(ctx, s.res)
	if err != nil {
		return err
	}
	lock := s.presence.question.lock()
	err = s.runPoller(ctx, lock, cp, found)
	if refused := lock.Check(ctx); refused != nil {
		return refused
	}
	if wiped := s.checkWipedAfter(ctx, err); wiped != nil {
		return wiped
	}
	s.streams.Save(ctx, s.res, err)
	if errors.Is(err, context.Canceled) && s.res.Link.State().Up {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = s.res.Guard.Release(ctx, s.res.Conn) // end the claim to the source; if that fails, the next start may only wait for some seconds
	}
	return adviseOnLostBucket(err)
}

// adviseOnLostBucket replaces the hint of an error that says that the bucket of parked rows was lost. Other errors are returned
// unchanged. The usual advice is tidegate recover, but that would find nothing to do here: a poller's parked rows are still
// unpublished in their tables, and Save has created the bucket again. A restart is enough.
func adviseOnLostBucket(err error) error {
	lost, ok := errors.AsType[*publish.LostError](err)
	if !ok || lost.Stream != publish.ParkedStream {
		return err
	}
	const hint = "start the bridge again with tidegate run. It parks the same rows again, and reports it if a stream has lost events too"
	return &exitcode.Error{Code: exitcode.NATS, Err: err, Hint: hint}
}

// runPoller prepares the streams and runs a session. Before any batch, it records which marked rows are the work of a
// previous relay (see recordTakeover). Later, rows that this instance has marked could be mistaken for those.
// Each step that may write to NATS gets lock: see question.
func (s *Starter) runPoller(ctx context.Context, lock *slotlock.Lock, cp *publish.Checkpoint, found survey) error {
	if _, err := s.res.EnsureStreams(ctx, lock, cp); err != nil {
		return err
	}
	if err := recordTakeovers(ctx, s.res, lock, found); err != nil {
		return err
	}
	if err := s.res.ShowGap(ctx, lock); err != nil {
		return err
	}
	if err := s.undone.plan(ctx, s.res); err != nil {
		return err
	}
	stopSearch := s.searchRollback(ctx, lock, found)
	defer stopSearch()
	s.res.CheckPermissions(ctx)
	stopChecks := s.checkPoller(ctx, found)
	defer stopChecks()

	s.stopStandIn() // first close the stand-in's connection, which may be the last that the role is allowed
	session := newSession(s.res, &s.streams, s.presence)
	maps.Copy(session.setbacks.byTable, s.stopped)
	err := session.run(ctx, s.res, found)
	s.stopped = session.setbacks.finals()
	s.hasPolled = s.hasPolled || s.res.HasRun.Load()
	return err
}

// checkWipedAfter calls CheckWiped if a session has ended because a stream or its messages are missing. It returns an error
// if NATS has lost all its data, or if that cannot be checked. The caller must then not record the loss, because that would
// create the bucket again: see CheckWiped. The next session checks again.
func (s *Starter) checkWipedAfter(ctx context.Context, cause error) error {
	if !errors.As(cause, new(*publish.LostError)) && !errors.Is(cause, jetstream.ErrStreamNotFound) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.AnswerTimeout)
	defer cancel()
	return s.streams.CheckWiped(ctx, s.res)
}

// checkPolling makes the checks that precede the first write. It reads the definitions of the outboxes, and checks the id
// columns of those that are not locked. A first start also refuses marks that may be either another relay's or its own.
func (s *Starter) checkPolling(ctx context.Context, sql *pgx.Conn) (found survey, err error) {
	s.stopStandIn = s.presence.standIn(ctx, s.res)

	neverPolled := !s.presence.hasToken()
	locked, err := findLocked(ctx, sql, s.res.Source)
	if err == nil && neverPolled {
		locked, err = s.awaitReadable(ctx, sql, locked)
	}
	if err != nil {
		return found, err
	}

	if found, err = readSurvey(ctx, sql, s.res.Source.Outboxes); err != nil {
		return found, err
	}
	found.locked, found.neverPolled, found.faults = locked, neverPolled, map[string]error{}
	if found.mayFail, err = s.mayFail(ctx, neverPolled); err != nil {
		return found, err
	}
	if err := found.checkAll(ctx, s.res, sql); err != nil || !neverPolled {
		return found, err
	}
	return found, s.res.Earlier().CheckDecided(ctx, sql)
}

// mayFail returns the names of the outboxes that a start sets back if they are faulty, as a running bridge does. These are the ones that
// the source has published before, or all once this process has polled. The fault of any other suggests a wrong configuration, and fails
// the start.
//
// The first start of a source needs all outboxes, because only it can tell who has marked their rows.
func (s *Starter) mayFail(ctx context.Context, neverPolled bool) (map[string]bool, error) {
	if neverPolled || s.res.ForCommand || len(s.res.Source.Outboxes) == 1 { // see worker.stop
		return nil, nil
	}
	ids, err := s.res.Records().ReadIDs(ctx)
	names := map[string]bool{}
	for _, o := range s.res.Source.Outboxes {
		if s.hasPolled || ids.Has(o.Table.Name) {
			names[o.Table.Name] = true
		}
	}
	return names, err
}

// checkOwner returns an error if the source is published from another PostgreSQL server, or was published from a slot. Otherwise it
// sets s.presence.
func (s *Starter) checkOwner(ctx context.Context, sql *pgx.Conn) error {
	if err := s.res.FindServer(ctx, slotlock.None, sql); err != nil {
		return err
	}
	if err := s.res.CheckServer(ctx, nil); err != nil {
		return err
	}
	me, err := s.res.Records().AsPoller(ctx)
	if err != nil {
		return err
	}
	s.presence = newPresence(me)
	if s.presence.hasToken() { // the source is polled already
		return nil
	}
	return s.res.Records().CheckKind(ctx)
}

// ask returns an error if another source polls the rows of this one. Each session asks, and not only the first. Between two sessions this
// instance answers no one, so another source may have begun to poll meanwhile.
func (s *Starter) ask(ctx context.Context, sql *pgx.Conn) error {
	err := checkNoOtherSource(ctx, s.res, sql, s.presence.me.Load())
	s.presence.postponeListening()
	return err
}

// askWhileReading is ask for a restart, which reads its state from NATS meanwhile. It fails too if the connection to NATS was lost: NATS may
// have been restored, and a write must not follow from what was read before.
func (s *Starter) askWhileReading(ctx context.Context, sql *pgx.Conn) error {
	drops := s.res.Link.State().Drops
	err := s.ask(ctx, sql)
	if err == nil && s.res.Link.State().Drops != drops {
		return errorpolicy.FromNATS(nats.ErrDisconnected)
	}
	return err
}

// askAndWait is ask for a start that does nothing meanwhile. It then takes the token, which another instance may have stored.
func (s *Starter) askAndWait(ctx context.Context, sql *pgx.Conn) error {
	if err := s.ask(ctx, sql); err != nil {
		return err
	}
	me, err := s.res.Records().AsPoller(ctx)
	s.presence.identify(me)
	return err
}

// awaitReadable waits until no outbox is locked against readers. Meanwhile it logs the locked ones, and reports them to health. locked
// is the last result of findLocked, and it returns the new one, which names no outbox.
func (s *Starter) awaitReadable(ctx context.Context, sql *pgx.Conn, locked map[string]bool) (_ map[string]bool, err error) {
	logged := map[string]bool{}
	for {
		waits := false
		for _, o := range s.res.Source.Outboxes {
			name, why := o.Table.Name, ""
			if locked[name] {
				waits, why = true, "the first start of the source waits while another session locks "+name
			}
			if locked[name] && !logged[name] {
				logged[name] = true
				s.res.Log.Warn("the first start waits for a locked outbox", "table", name, "hint", pgsession.UnlockAdvice)
			}
			showLock(s.res.Health, name, why)
		}
		if !waits {
			return locked, nil
		}

		if err := retry.Sleep(ctx, retryFirst); err != nil {
			return nil, err
		}
		if locked, err = findLocked(ctx, sql, s.res.Source); err != nil {
			return nil, err
		}
	}
}

// checkPoller checks what a new instance would otherwise find out only with its first row, such as a missing permission.
// While the check fails, the instance is not ready, but it still polls. A failed check is repeated until it passes or stop
// is called. An outbox that may fail does not count: as in a running bridge, its first row stops it alone.
func (s *Starter) checkPoller(ctx context.Context, found survey) (stop func()) {
	done := func(ctx context.Context) bool {
		err := s.fitness.FirstRow(ctx, s.res.Log, found.mayFail)
		return ctx.Err() != nil || fitness.Show(s.res.Health, s.res.Log, err)
	}
	if s.res.ForCommand || s.res.Health.WasReady() || done(ctx) {
		return func() {}
	}
	return retry.InBackground(ctx, func(ctx context.Context) {
		for retry.Sleep(ctx, fitness.CheckEvery) == nil && !done(ctx) {
		}
	})
}
