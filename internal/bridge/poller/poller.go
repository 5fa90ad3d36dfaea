// Package poller publishes outboxes where no replication slot is allowed. It reads unpublished rows from their tables, publishes
// them, and then marks or deletes them.
//
// Any number of instances share the work, and each has three pollers. A hash of the aggregate divides the rows of an outbox into
// partitions. A poller searches for partitions with rows (see poll). In one transaction, it then locks some of them, reads their rows,
// publishes them, and marks them (see publishBatch). So only one poller at a time publishes an aggregate, and its rows keep their order. If a poller fails in between,
// the rows are still unpublished, and the next one that locks their partition continues. It recognizes rows that the stream
// already has (see batchRecord).
package poller

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
)

// Poller publishes the outboxes of a source, one batch after the other. Only one goroutine may call its methods.
type Poller struct {
	res *instance.Resources
	// first is set for one poller of an instance. It also carries out requests, and reports health, parked rows and the backlog.
	first bool
	// counts is held while an event type is counted, which only one goroutine may do.
	counts *sync.Mutex
	sql    *pgx.Conn
	tables []*table
	// polling is set while sql has pollingSettings instead of usualSettings.
	polling bool
	// sqlLock is a lock on sql that a goroutine can stop waiting for: see withSQL.
	sqlLock chan struct{}
	// batchRecords holds the last batch record that this poller knows of each partition, by its key.
	batchRecords map[string]savedRecord
	// shared holds the same for all pollers of the session: see shareRecords.
	shared *sync.Map
	parked parkedRows
	// waiting holds the aggregates with a row that stays unpublished in the present batch. Their later rows wait.
	waiting map[int64]bool
	// batch is the one that is being published, or nil.
	batch *batch

	// sendUntil is when send stops with errTimeIsUp. It is zero unless the rows of a batch are being sent.
	sendUntil time.Time
	requests

	progress map[string]*progress
	presence *presence
	lull     *lull
	streams  *Streams
	full     *fullStreams
	room     *bucket.Room
	// proven counts the pollers of the session that have completed a pass over all outboxes.
	proven *atomic.Int32

	budget   *inflight.Budget
	preparer *instance.Preparer
	// lookup is nil if no outbox looks geometries up.
	lookup    *lookup.Lookup
	acks      *publish.Acks
	publisher *ordered.Publisher
	sender    *atomicSender
	// single is set while the publisher sends no atomic batches.
	single bool
	// retries holds how many retries of the publisher the metrics have counted already, by reason.
	retries map[string]uint64
	// drops is how often NATS had been disconnected when the poller was opened.
	drops uint64
	// countedAt is when the backlog was last counted.
	countedAt time.Time
	// followedAt is when followAddress last looked, or when the poller was opened.
	followedAt time.Time
	counter    polled.Counter
}

// pollers is the number of pollers in an instance. While PostgreSQL marks the rows of one batch, another batch is published. On
// two cores a fourth poller was no faster.
const pollers = 3

// Run publishes until ctx ends or something fails. The caller then runs it again, unless the error is permanent. The streams and
// the bucket of parked rows must be open, and streams loaded. With forCommand, only the poller that carries out requests runs, which saves
// connections.
func Run(ctx context.Context, r *instance.Resources, streams *Streams, forCommand bool) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	defer r.Stall.During(leave, r.Conn.Drop)()
	defer r.Metrics.Active.Set(0)
	defer r.ForgetParked()
	defer r.Health.Rest()
	defer r.Health.Carry(health.ProblemPublish)
	var (
		running sync.WaitGroup
		counts  sync.Mutex
		proven  atomic.Int32
		room    bucket.Room
		shared  sync.Map
		present presence
	)
	room.Refresh(ctx, r, nil)
	full := &fullStreams{health: r.Health, forget: forgetFull + r.Config.Poll.MaxDelay, refused: map[outboxStream]time.Time{}}
	quiet := &lull{ended: make(chan struct{}), loans: r.Source.Loans, short: min(2*r.Config.Poll.MinDelay, r.Config.Poll.MaxDelay)}
	known := map[string]*progress{}
	for _, o := range r.Source.Outboxes {
		known[o.Table.Name] = &progress{floor: floor{orderValue: lowest, newest: lowest}}
		o.Stream.SetLostUpTo(streams.byName[o.StreamName].own.LostUpTo)
	}

	n := pollers
	if forCommand {
		n = 1
		proven.Store(pollers - 1)
	}
	conns, err := connect(ctx, r.Source, n)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	for i, sql := range conns {
		p := &Poller{
			sql:          sql,
			res:          r,
			first:        i == 0,
			sqlLock:      make(chan struct{}, 1),
			batchRecords: map[string]savedRecord{},
			waiting:      map[int64]bool{},

			// The pollers share the rest.
			counts:   &counts,
			progress: known,
			streams:  streams,
			full:     full,
			proven:   &proven,
			room:     &room,
			shared:   &shared,
			presence: &present,
			lull:     quiet,
		}
		if err := p.open(ctx); err != nil {
			p.close()
			closeAll(ctx, conns[i+1:])
			leave(err)
			break
		}
		running.Go(func() {
			defer p.close()
			leave(retryIfAltered(p.loop(ctx)))
		})
	}
	running.Go(func() { leave(r.FollowStreams(ctx)) })
	running.Go(func() {
		for retry.Sleep(ctx, time.Second) == nil {
			room.Refresh(ctx, r, bucket.RemoveOldPolled)
			r.RefreshDamage(ctx)
			r.RefreshGap(ctx)
		}
	})
	running.Wait()
	return context.Cause(ctx)
}

// loop publishes batches. It waits while there is nothing to do: longer each time, up to poll.max_delay.
func (p *Poller) loop(ctx context.Context) error {
	if p.first {
		p.res.Metrics.Active.Set(1)
		p.res.Began()
		p.res.Health.SetRole(health.RoleActive, "")
		p.res.Log.Info("polling", "outboxes", len(p.tables), "source", p.res.Config.Source.Name,
			"hint", "to see an event: tidegate explain ID, or tidegate console")
	}

	least, most := p.res.Config.Poll.MinDelay, p.res.Config.Poll.MaxDelay
	// The session counts as working only after each poller has completed a pass. So a failure that every session repeats keeps its
	// age.
	prove := sync.OnceFunc(func() {
		if p.proven.Add(1) == pollers {
			p.res.Health.Prove()
		}
	})

	for delay := least; ; {
		if err := p.showPresence(ctx); err != nil {
			return err
		}
		if err := p.checkStreams(ctx); err != nil {
			return err
		}
		if err := p.checkMappings(ctx); err != nil {
			return err
		}

		var published, more bool
		if p.first {
			var err error
			if published, err = p.carryOutRequests(ctx); err != nil {
				return fmt.Errorf("carry out requests of commands: %w", err)
			}
			if err := p.checkClashes(ctx); err != nil {
				return err
			}
		}

		tables := p.tables
		if p.isFull() && !p.parked.retries() {
			tables = nil
			if _, err := p.readParked(ctx); err != nil {
				return fmt.Errorf("read parked rows: %w", err)
			}
		}
		for _, t := range tables {
			if !p.mayPoll(t) {
				continue
			}
			n, again, err := p.poll(ctx, t)
			if err := p.pauseIfDamaged(ctx, err); err != nil {
				return fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
			}
			published = published || n > 0
			more = more || again
		}
		if !p.full.any() {
			prove()
		}

		if p.first {
			p.res.Health.Beat()
			p.showParked()
			if err := p.followAddress(ctx); err != nil {
				return err
			}
			if err := p.showBacklog(ctx); err != nil {
				return fmt.Errorf("count unpublished rows: %w", err)
			}
		}

		switch {
		case more:
			delay = least
			continue
		case published:
			delay = least
		}
		if p.first && p.proven.Load() == pollers {
			p.lull.extend(time.Now(), delay)
		}
		if err := p.rest(ctx, delay); err != nil {
			return err
		}
		if err := p.sitOutLull(ctx, published); err != nil {
			return err
		}
		if !published {
			delay = retry.Backoff{First: least, Max: most}.Next(delay)
		}
	}
}

// mayPoll reports whether this poller may begin a batch of a table now.
func (p *Poller) mayPoll(t *table) bool {
	if !t.agreed || t.paused || p.full.waits(t) {
		return false
	}
	if t.clash.Load() != nil || p.waitsForMarks(t) {
		return false
	}
	// Only one poller reads a paged table, because each would have to skip the blocked rows for itself.
	return p.first || !t.sql.Paged
}

// checkStreams checks the streams if that is due, also while there is nothing to publish.
func (p *Poller) checkStreams(ctx context.Context) error {
	if p.res.Link.State().Drops != p.drops { // NATS may have been restored: the next session begins with a full check
		return errorpolicy.FromNATS(nats.ErrDisconnected)
	}
	for _, t := range p.tables {
		if err := p.streams.byName[t.StreamName].check(ctx, t.Stream, true); err != nil {
			return err
		}
	}
	return nil
}

// checkMappings checks the mapping of each table, if that is due. It also sets table.paused, for a table that depends on a damaged record.
func (p *Poller) checkMappings(ctx context.Context) error {
	for _, t := range p.tables {
		t.paused = p.res.WaitsForRecord(t.Table.Name)
		if t.paused {
			continue
		}
		err := p.checkMapping(ctx, t)
		t.paused = err != nil
		if err := p.pauseIfDamaged(ctx, err); err != nil {
			return err
		}
	}
	return nil
}

// checkMapping calls agree. The first time that the mapping is agreed, it also records the form of the message ids, and sets t.as.
func (p *Poller) checkMapping(ctx context.Context, t *table) (err error) {
	if err := p.agree(ctx, t); err != nil {
		return fmt.Errorf("check the mapping of %s: %w", t.Table.Name, err)
	}
	if t.agreed && t.as.Table == "" { // no instance publishes under the former ids any more
		if err := p.setPolling(ctx, false); err != nil {
			return err
		}
		t.as, err = p.recordIDs(ctx, t)
	}
	return err
}

func (p *Poller) recordIDs(ctx context.Context, t *table) (as missing.PublishedAs, _ error) {
	ids, err := p.res.Records().ReadIDs(ctx)
	if err != nil {
		return as, err
	}
	now, err := t.Fitting(ctx, p.sql)
	if err != nil {
		return as, err
	}
	return p.res.Records().RecordIDs(ctx, p.sql, ids, t.Outbox, now)
}

// pauseIfDamaged reports a damaged record that only one outbox depends on. That outbox then waits until the key is written, and the session
// goes on. Any other error is returned. For a damaged record, it also rolls back a transaction that the failed step has left open.
func (p *Poller) pauseIfDamaged(ctx context.Context, err error) error {
	if !kvrecord.StopsOneOutbox(err) {
		return err
	}
	p.res.ReportDamage(err)
	return p.rollback(ctx)
}

// connect opens a connection for each of n pollers, or none. A start that lacks one must not record that the source is polled.
func connect(ctx context.Context, src *source.Source, n int) (conns []*pgx.Conn, err error) {
	for range n {
		sql, err := src.ConnectSQL(ctx, "poll")
		if err != nil {
			closeAll(ctx, conns)
			return nil, err
		}
		conns = append(conns, sql)
	}
	return conns, nil
}

func closeAll(ctx context.Context, conns []*pgx.Conn) {
	for _, sql := range conns {
		source.CloseSQL(ctx, sql)
	}
}

// open prepares the tables, the publisher and the parked rows. The caller calls close, also after an error.
func (p *Poller) open(ctx context.Context) (err error) {
	if !p.first {
		if p.res, err = p.res.Fork(); err != nil {
			return err
		}
	}
	p.budget = inflight.NewBudget(p.res.Config.Publish.MaxInFlightBytes / pollers)
	if err := p.res.Source.ReadTimeZone(ctx, p.sql); err != nil {
		return err
	}
	if err := p.openTables(ctx); err != nil {
		return err
	}

	if p.first {
		if err := p.prepareBucket(ctx); err != nil {
			return err
		}
	}

	if p.lookup, err = p.res.Source.NewLookup(p.res.Conn.MaxPayload()); err != nil {
		return err
	}
	p.preparer = p.res.NewPreparer(p.budget, p.lookup, p.res.Conn.MaxPayload())
	p.followedAt = time.Now()
	p.drops = p.res.Link.State().Drops
	if p.acks, err = p.res.Conn.Acks(2 * p.maxInFlight()); err != nil {
		return errorpolicy.FromNATS(err)
	}
	p.resetPublisher()

	if err := p.checkStreams(ctx); err != nil {
		return err
	}
	if err := p.loadParked(ctx); err != nil || !p.first {
		return errorpolicy.FromNATS(err)
	}
	if p.presence.server, err = p.res.Source.ReadServer(ctx, p.sql); err != nil {
		return err
	}
	return p.renewClaim(ctx, &p.presence.server)
}

// prepareBucket makes sure that the source is not published from a slot too, and removes old entries from the bucket. It also records that the
// source is polled, and sets presence.me for all pollers. So the first poller must call it before another one runs.
func (p *Poller) prepareBucket(ctx context.Context) (err error) {
	if err := records.Of(p.res.Source, p.res.Conn).CheckKind(ctx); err != nil {
		return err
	}
	if err := records.Of(p.res.Source, p.res.Conn).MarkPolled(ctx); err != nil {
		return err
	}
	if p.presence.me, err = records.Of(p.res.Source, p.res.Conn).AsPoller(ctx); err != nil {
		return err
	}
	return errorpolicy.FromNATS(bucket.RemoveOldPolled(ctx, p.res))
}

func (p *Poller) openTables(ctx context.Context) error {
	for _, o := range p.res.Source.Outboxes {
		t, err := p.openTable(ctx, o)
		if err != nil {
			return err
		}
		p.tables = append(p.tables, t)
		if p.first { // a batch of this session finds a clash that has lasted
			p.showClash(t, "")
		}
	}
	return nil
}

func (p *Poller) maxInFlight() int { return max(1, p.res.Config.Publish.MaxInFlight/pollers) }

// resetPublisher replaces the publisher by one without rows.
func (p *Poller) resetPublisher() {
	c := p.res.Config.Publish
	p.retries = map[string]uint64{}
	p.sender = &atomicSender{Sender: p.res.Conn, sizes: map[string]int{}}
	p.publisher = ordered.New(p.sender, p.acks.Inbox, ordered.Options{
		MaxInFlight: p.maxInFlight(), MaxInFlightBytes: c.MaxInFlightBytes, AckTimeout: c.AckTimeout, Single: p.single,
	})
	p.publisher.Open(nil, &publish.Tail{Stream: p.res.Bucket})
	for _, t := range p.tables {
		p.publisher.Open(nil, &publish.Tail{Stream: t.Stream})
	}
}

func (p *Poller) close() {
	if p.sql != nil {
		source.CloseSQL(context.Background(), p.sql)
	}
	if p.lookup != nil {
		p.lookup.Close()
	}
	if p.acks != nil {
		if err := p.acks.Close(); err != nil {
			p.res.Log.Debug("acknowledgements closed with an error", "error", err)
		}
	}
}
