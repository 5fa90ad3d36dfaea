package pipeline

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Options configure a session.
type Options struct {
	// Catalog is the result of the drift check before the session. It may be nil.
	Catalog     *slot.Catalog
	Mode        StartMode
	DatabaseOID uint32
	Streams     []*publish.Stream
	// Created is the slot if this start has created it, and otherwise nil.
	Created *slot.Created
	// Found is the slot as it was before this start. It is nil if the slot did not exist.
	Found *slot.State
	// PreviousEnd is where the previous session ended.
	PreviousEnd drift.Point
	// Unreadable says why a table cannot be read as configured. It is nil if all can.
	Unreadable error
	// Baseline is the catalog of the checkpoint on which this start was decided.
	Baseline json.RawMessage

	// FeaturesFrom is an LSN at which the features' publication existed. PostgreSQL cannot decode older WAL with that
	// publication. So while the slot is before this LSN, sessions read without it and look geometries up.
	FeaturesFrom decoder.LSN
	Tables       TablePlan
	// RestartAfter returns an LSN after whose confirmation the session ends with ErrTablesChanged, or 0. It may be nil.
	RestartAfter func() decoder.LSN

	// Record stores the records that describe what this session publishes. It is called once the slot is held, and before a row is
	// taken or a checkpoint is saved. It may be nil.
	Record func(context.Context) error
	// BeforeRows is called when the checkpoint names the slot. No row is taken until it has returned. It may be nil.
	BeforeRows func(context.Context)
	// KeepRecords runs while the session publishes. Its context ends before the slot is released. It may be nil.
	KeepRecords func(context.Context)

	Postgres Postgres
	Parker   func(*Session) Parker
	// OldRows is nil unless rows are published before those of the slot.
	OldRows OldRows
	// Adding names the outboxes whose rows OldRows publishes in ModeResume. OnAdded is called when these are stored or parked, before a
	// checkpoint records that. It may be called again.
	Adding  []string
	OnAdded func(context.Context) error
	// ReplayOnly ends the session with ErrReplayed once all rows older than the slot are stored.
	ReplayOnly bool
}

// BeginsAt returns the slot's position before the session. Created or Found must be set.
func (o *Options) BeginsAt() decoder.LSN {
	if o.Created != nil {
		return o.Created.ConsistentPoint
	}
	return o.Found.Confirmed
}

// Session publishes rows for as long as this process holds the slot. Only the goroutine of publishLoop uses the publisher, the
// tracker and the checkpoint.
type Session struct {
	Resources *instance.Resources
	Log       *slog.Logger
	o         Options
	// oldUpTo is the slot's position if older rows are published first, and otherwise 0.
	oldUpTo decoder.LSN

	// slot is the configuration with which this session reads the slot.
	slot slot.Config
	// withoutFeatures means that it leaves the features' publication out: see Options.FeaturesFrom.
	withoutFeatures bool
	replication     Replication
	// Walsender is the server process of this session, once it holds the slot.
	Walsender slot.Walsender
	// disconnected is closed when the replication connection has ended. Then another instance may hold the slot.
	disconnected chan struct{}
	history      slot.History
	// confirmed is the slot's confirmed_flush_lsn when this session acquired it. It is read anew for each session.
	confirmed decoder.LSN
	// toPass is the point that the session must pass to show that it makes progress. It is nil once it has.
	toPass *startingPoint

	// tableProblems holds the problem that was last logged for each table.
	tableProblems map[string]string

	receiver    *receiver
	transformer *transformer
	// in is the queue from the receiver to the transformer.
	in *inflight.Queue
	// routed is the queue from the transformer to the loop.
	routed *inflight.Queue
	budget *inflight.Budget

	acks      *publish.Acks
	Publisher *ordered.Publisher
	tracker   lsnTracker

	checkpointing
	reconciling
	parker Parker
	// bucket is the KV bucket of parked rows.
	bucket *publish.Stream
	// blocked holds the items that wait because the first of them has to be parked and there is no room.
	blocked       []inflight.Item
	streamChecker *streamcheck.Checker
	// unanswered means that NATS has stopped answering during the shutdown.
	unanswered bool
	// duplicateSince is when a row first had to wait until its stream forgets a message id: see sendLater. The wait is reported as a
	// problem until duplicateUntil.
	duplicateSince, duplicateUntil time.Time
	// drops counts the disconnections of NATS that the loop has handled.
	drops uint64
	// results takes the outcomes of background jobs to the loop.
	results chan result
	// spare is the last batch from routed, whose memory the queue uses again.
	spare []inflight.Item

	barriers map[*source.Outbox]*barrier
	// parkingFull is true while the session reports that there is no room to park rows.
	parkingFull atomic.Bool
	// dispatched is the highest milestone that dispatch has taken.
	dispatched atomic.Uint64
	// Discarded is called when a parked row of a table is discarded, and again by Parker.Load if no checkpoint was saved since.
	Discarded func(table string)

	// Spawn runs a function in a goroutine of the session. Its ctx ends with the session, and Run waits for it to return.
	Spawn func(func(context.Context))

	// unread has as its keys the outboxes whose rows were parked because of a refused look-up. Any goroutine may use it.
	unread sync.Map
}

// These methods are short names for the resources that a session uses most.

func (s *Session) source() *source.Source            { return s.Resources.Source }
func (s *Session) sourceName() string                { return s.Resources.Config.Source.Name }
func (s *Session) nats() *publish.Conn               { return s.Resources.Conn }
func (s *Session) link() *liveness.Link              { return s.Resources.Link }
func (s *Session) checkpoints() *publish.Checkpoints { return s.Resources.Checkpoints }
func (s *Session) health() *health.Health            { return s.Resources.Health }

// result applies the outcome of a background job to the session's state. The loop's goroutine calls it.
type result func(now time.Time) error

const (
	// maxUncovered bounds the messages sent since the last saved checkpoint, because a restart has to read them. It leaves room
	// for full batches while a checkpoint is written.
	maxUncovered = 32768
	// aheadCost is the memory, in bytes, that is reckoned for a stored row that no checkpoint covers, now and after a restart.
	aheadCost = 256
	// tick is the interval at which the loop looks for due work if nothing else happens.
	tick = 20 * time.Millisecond
)

// NewSession returns a session that does not hold the slot yet.
func NewSession(b *instance.Resources, o Options) *Session {
	s := &Session{
		Resources:     b,
		Log:           b.Log.With("slot", b.Source.Slot.Slot),
		o:             o,
		streamChecker: streamcheck.New(),
		in:            inflight.NewQueue(),
		routed:        inflight.NewQueue(),
		results:       make(chan result, 16),
		disconnected:  make(chan struct{}),
		budget:        inflight.NewBudget(b.Config.Publish.MaxInFlightBytes),
		barriers:      map[*source.Outbox]*barrier{},
		Discarded:     func(string) {},
	}
	if o.OldRows != nil {
		s.oldUpTo = o.BeginsAt()
	}
	s.parker = o.Parker(s)
	s.bucket = b.Bucket

	s.receiver = &receiver{
		outboxes:      map[string]*source.Outbox{},
		bindings:      map[uint32]*tableBinding{},
		geometry:      inflight.NewTxGeometry(s.budget),
		directChanges: map[string]*features.DirectChanges{},
		pool:          &b.Pool,
		out:           s.in,
		budget:        s.budget,
		routed:        s.routed,
		metrics:       b.Metrics,
		log:           s.Log,
		warned:        map[string]bool{},
		contestPrefix: owner.ContestPrefix(b.Source.Slot.Slot),
		contested:     b.Contested,
	}
	s.receiver.window.Release = s.receiver.release
	for _, o := range b.Source.Outboxes {
		s.receiver.outboxes[o.Table.Name] = o
	}

	s.transformer = newTransformer(b.NewPreparer(s.budget, nil, b.Conn.MaxPayload()), s.in, s.routed, s.budget)
	s.drops = b.Link.State().Drops
	return s
}

// openPublisher subscribes to acknowledgements and creates the publisher. It is called before the streams are read, because readTail
// passes to the publisher where each stream ends.
func (s *Session) openPublisher() error {
	p := s.Resources.Config.Publish
	acks, err := s.nats().Acks(2 * p.MaxInFlight)
	if err != nil {
		return err
	}
	s.acks = acks
	s.Publisher = ordered.New(s.nats(), acks.Inbox, ordered.Options{
		MaxInFlight: p.MaxInFlight, MaxInFlightBytes: p.MaxInFlightBytes,
		AckTimeout: p.AckTimeout, MaxUncovered: maxUncovered, MaxAhead: int(p.MaxInFlightBytes / aheadCost),
	})
	return nil
}

// Run acquires the slot and publishes until ctx ends, PostgreSQL or NATS fails, or a row stops the session. Then it shuts the
// session down in order. An error in any goroutine of the session ends all of it, and Run returns that error.
func (s *Session) Run(ctx context.Context) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	endStallWatch := s.Resources.Stall.During(leave, s.nats().Drop)
	defer endStallWatch()
	// The goroutines end with work, not with ctx: after a stop they continue until messages in flight are acknowledged.
	work, halt := context.WithCancel(context.WithoutCancel(ctx))
	var parts sync.WaitGroup
	s.Spawn = func(part func(context.Context)) { parts.Go(func() { part(work) }) }
	start := func(part func(context.Context) error) {
		s.Spawn(func(work context.Context) {
			if err := part(work); err != nil {
				leave(err)
			}
		})
	}
	defer func() {
		halt()
		parts.Wait()
		if l := s.transformer.Lookup; l != nil {
			l.Close()
		}
	}()

	shutdown := make(chan struct{}, 1)
	start(func(work context.Context) error {
		return s.o.Postgres.WatchShutdown(work, s.source().Slot, func() {
			leave(errorpolicy.ErrShutdown)
			select {
			case shutdown <- struct{}{}:
			default:
			}
		})
	})
	if err := s.acquireSlot(ctx); err != nil {
		return errors.Join(s.explainDrift(whyEnded(ctx, err)), s.closeStream())
	}
	s.Spawn(func(work context.Context) { s.closeAtShutdown(work, shutdown) })
	// The walsender expects status updates from now on, also while the streams are read. No rows are taken until the gate opens.
	reading, stopReading := context.WithCancel(work)
	start(func(context.Context) error {
		defer close(s.disconnected)
		return s.replication.Run(reading, s.receiver)
	})
	err := s.prepare(ctx)
	if err == nil {
		start(s.transformer.run)
		err = s.publish(ctx, start)
	}
	err = s.addLostRange(s.explainDrift(whyEnded(ctx, err)))
	stopReading()
	<-s.disconnected
	s.leavePostgres(err)
	return err
}

// closeAtShutdown closes the replication connection soon after PostgreSQL has begun to shut down, even if the loop is blocked.
// PostgreSQL's shutdown waits for that connection, and a write to a NATS server that hangs must not delay it for long.
func (s *Session) closeAtShutdown(work context.Context, shutdown <-chan struct{}) {
	select {
	case <-work.Done():
		return
	case <-shutdown:
	}
	select {
	case <-work.Done():
	case <-time.After(leaveWithin):
		if err := s.closeStream(); err != nil {
			s.Log.Debug("replication connection closed with an error", "error", err)
		}
	}
}

// whyEnded returns the cause of ctx if err is only a consequence of it, and err otherwise.
func whyEnded(ctx context.Context, err error) error {
	if errorpolicy.IsCoded(err) || errorpolicy.IsDrift(err) || errorpolicy.IsLost(err) { // found while ending, and more important
		return err
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return context.Cause(ctx)
	}
	return err
}

// prepare loads what the session continues from: the checkpoint, the ends of the streams, and the parked rows. The receiver takes no rows
// until openGate, and the transformer does not run yet, so their fields need no lock here. After a success, publish closes s.acks.
func (s *Session) prepare(ctx context.Context) (err error) {
	if err := s.openPublisher(); err != nil {
		return errorpolicy.FromNATS(err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.acks.Close())
		}
	}()
	srv, err := s.loadCheckpoint(ctx)
	if err != nil {
		return err
	}

	if s.o.BeforeRows != nil {
		s.o.BeforeRows(ctx)
	}

	if err := s.readTails(ctx, srv); err != nil {
		return err
	}
	if err := s.openTables(ctx); err != nil {
		return err
	}
	b := s.Resources
	if s.transformer.Lookup, err = b.Source.NewLookup(b.Conn.MaxPayload()); err != nil {
		return err
	}
	if s.transformer.Lookup != nil {
		s.isolateLookups()
		s.in.LongAt = 2 * lookup.MostRows // a whole look-up, with a milestone after each row
	}
	s.transformer.visibility = visibility{server: s.o.Postgres.Server, walsender: s.Walsender, log: s.Log}
	s.receiver.storedUpTo = s.saved.Position
	s.receiver.storedBefore = history.CoveredBefore(&s.saved)
	s.receiver.rolledBack = func(since time.Time) error { return s.endAfterRollback(ctx, since) }
	s.receiver.stale = func(row merge.Stale) error { return s.recordStale(ctx, row) }
	if s.saved.Overlaps {
		s.transformer.SkipOverlap(s.WALEnd(), s.saved.ForeignUpTo, s.Log)
	}
	if err := b.ShowGap(ctx, slotlock.None); err != nil {
		return err
	}
	return s.parker.Load(ctx)
}

// publish runs the loop until the session ends. Then it waits for acknowledgements and saves the last checkpoint. start runs a function in
// a goroutine of the session, and ends the session with its error.
func (s *Session) publish(ctx context.Context, start func(func(context.Context) error)) error {
	b := s.Resources
	b.Metrics.Active.Set(1)
	b.Metrics.NewSession()
	defer s.clearStatus()
	b.Began()
	s.showTables()
	b.Health.SetRole(health.RoleActive, "")
	s.toPass = &startingPoint{lsn: max(s.saved.Confirmable, s.confirmed), position: s.saved.Position, at: time.Now()}
	s.Log.Info("streaming", "confirmed", lsn(s.confirmed), "position", s.saved.Position.String(),
		"hint", "to see an event: tidegate explain ID, or tidegate console")
	s.showUnreadable()

	if s.oldUpTo != 0 {
		left := s.saved // a copy, because the loop changes s.saved
		start(func(ctx context.Context) error { return s.copySnapshot(ctx, left) })
	} else {
		s.openGate()
	}
	start(s.watchDrift)
	start(s.watchStreams)
	start(s.watchDeparted)
	if s.receiver.parts.checks != nil {
		start(s.watchOutboxParts)
	}
	if s.saved.Tables != nil {
		start(s.watchTables)
	}
	if s.o.KeepRecords != nil {
		holding, stop := context.WithCancel(ctx)
		defer stop()
		s.Spawn(func(context.Context) { s.o.KeepRecords(holding) })
	}

	settled := make(chan struct{})
	defer close(settled)
	s.Spawn(func(context.Context) { s.dropLate(settled) })
	err := whyEnded(ctx, s.publishLoop(ctx))

	b.Health.Rest()
	s.receiver.started.Store(false)
	s.drain(err)
	saveErr := s.finalCheckpoint(err)
	closeErr := s.acks.Close()
	err = errors.Join(err, saveErr, closeErr)
	if errors.Is(err, publish.ErrPurged) && s.connected() {
		s.recordPurge()
	}
	s.dropUnanswered()
	return err
}

// showUnreadable reports an outbox that does not fit its configuration, and what that affects.
func (s *Session) showUnreadable() {
	switch key, onlyKey := errors.AsType[*outboxsql.KeyError](s.o.Unreadable); {
	case onlyKey:
		const effect = "the slot goes on publishing, but verification, repairs, replays and maintain cannot read the table"
		s.Log.Warn("outbox does not fit a key; "+effect, "error", key, "hint", key.Hint())
		s.health().Degrade(health.ProblemKey, effect+": "+key.Error()+"; "+key.Hint())
	case s.o.Unreadable != nil:
		s.Log.Error("outbox cannot be read as configured; its rows will be parked", "error", s.o.Unreadable)
		s.health().Degrade(health.ProblemMapping, "an outbox cannot be read as configured, and its rows are parked: "+s.o.Unreadable.Error())
	}
}

// clearStatus resets what was reported about the session. The problems that are passed to Carry last until a later session makes progress.
// Those that are degraded to "" end now.
func (s *Session) clearStatus() {
	m, h := s.Resources.Metrics, s.health()
	s.Resources.Stats.Reset()
	m.Active.Set(0)
	m.LSNs.Set(0, 0)
	m.Tables.Set(nil)
	m.RowsInFlight.Set(0)
	m.BytesInFlight.Set(0)
	h.Carry(health.ProblemNATS, health.ProblemPublish, health.ProblemLookup, health.ProblemCheckpoint, health.ProblemDrift, health.ProblemParking, health.ProblemConsumers)
	h.Degrade(health.ProblemMapping, "")
	h.Degrade(health.ProblemKey, "")
	h.Degrade(health.ProblemGap, "")
	h.Degrade(health.ProblemTables, "")
	h.Degrade(health.ProblemTableCheck, "")
	s.Resources.ForgetParked()
}

// openGate lets the receiver take rows.
func (s *Session) openGate() {
	s.receiver.started.Store(true)
	s.replication.Wake()
}

// Post passes a result to the loop, unless ctx ends first. The loop must not call it, because it blocks while s.results is full. An error
// of r ends the session. r may never run if the session is ending.
func (s *Session) Post(ctx context.Context, r result) {
	select {
	case s.results <- r:
	case <-ctx.Done():
	}
}

// WALEnd returns the LSN at which the server's WAL ended when the session connected.
func (s *Session) WALEnd() decoder.LSN { return s.replication.System().WALEnd }
