// Package poller publishes outboxes where no replication slot is allowed. It reads unpublished rows from their tables, publishes
// them, and then marks or deletes them.
//
// Any number of instances share the work, and each has three pollers. A hash of the aggregate divides the rows of an outbox into
// partitions. In one transaction, a poller locks some partitions, reads their rows, publishes them, and marks them (see
// publishBatch). So only one poller at a time publishes an aggregate, and its rows keep their order. If a poller fails in between,
// the rows are still unpublished, and the next one that locks their partition continues. It recognizes rows that the stream
// already has (see batchRecord).
package poller

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Poller publishes the outboxes of a source, one batch after the other. Only one goroutine may call its methods.
type Poller struct {
	res          *instance.Resources
	first        bool        // the first poller of an instance also carries out requests, and reports health, parked rows and the backlog
	counts       *sync.Mutex // held while an event type is counted, which only one goroutine may do
	sql          *pgx.Conn
	tables       []*table
	asking       chan struct{}          // see ask
	batchRecords map[string]savedRecord // by key: the last batch record that this poller has written about a partition
	shared       *sync.Map              // the same, of all pollers of the session
	parked       parkedRows
	// waiting holds the aggregates with a row that stays unpublished in the present batch. Their later rows wait.
	waiting map[int64]bool
	batch   *batch // the one that is being published, nil if there is none

	sendUntil time.Time // when send stops with errTimeIsUp; zero unless it sends the rows of a batch
	requests

	progress map[string]*progress
	presence *presence
	streams  *Streams
	full     *fullStreams
	room     *bucket.Room
	proven   *atomic.Int32 // how many pollers of the session have completed a pass over all outboxes

	budget    *inflight.Budget
	preparer  *instance.Preparer
	lookup    *lookup.Lookup // nil if no outbox looks geometries up
	acks      *publish.Acks
	publisher *ordered.Publisher
	sender    *atomicSender
	single    bool              // the publisher sends no atomic batches
	retries   map[string]uint64 // by reason, as counted in the metrics
	drops     uint64            // disconnections of NATS when the publisher was created
	countedAt time.Time
	oldest    oldTransaction
}

// pollers is the number of pollers in an instance. While PostgreSQL marks the rows of one batch, another batch is published. On
// two cores a fourth poller was no faster.
const pollers = 3

// Run publishes until ctx ends or something fails. The caller then runs it again, unless the error is permanent. The streams and
// the bucket of parked rows must be open, and streams loaded.
func Run(ctx context.Context, r *instance.Resources, streams *Streams) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	defer r.Stall.During(leave, r.Conn.Drop)()
	defer r.Metrics.Active.Set(0)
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
	known := map[string]*progress{}
	for _, o := range r.Source.Outboxes {
		known[o.Table.Name] = &progress{floor: floor{orderValue: lowest, newest: lowest}}
		o.Stream.SetLostUpTo(streams.byName[o.StreamName].own.LostUpTo)
	}
	for i := range pollers {
		p := &Poller{res: r, first: i == 0, counts: &counts, progress: known, batchRecords: map[string]savedRecord{}, waiting: map[int64]bool{}}
		p.streams, p.full, p.proven, p.room = streams, full, &proven, &room
		p.shared, p.presence, p.asking = &shared, &present, make(chan struct{}, 1)
		if err := p.open(ctx); err != nil {
			p.close()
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
	prove := sync.OnceFunc(func() { // a failure that every session repeats keeps its age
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
		}
		tables := p.tables
		if p.isFull() && !p.parked.retries() {
			tables = nil
			if _, err := p.readParked(ctx); err != nil {
				return fmt.Errorf("read parked rows: %w", err)
			}
		}
		for _, t := range tables {
			if !t.agreed || p.full.waits(t) || t.sql.Paged && !p.first { // each poller would have to skip the blocked rows
				continue
			}
			n, full, err := p.publishBatch(ctx, t)
			if err != nil {
				return fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
			}
			published, more = published || n > 0, more || full
		}
		if !p.full.any() {
			prove()
		}
		if p.first {
			p.res.Health.Beat()
			p.showParked()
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
		if err := p.rest(ctx, delay); err != nil {
			return err
		}
		if !published {
			delay = min(2*delay, most)
		}
	}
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

// checkMappings checks the mapping of each table, if that is due.
func (p *Poller) checkMappings(ctx context.Context) error {
	for _, t := range p.tables {
		if err := p.agree(ctx, t); err != nil {
			return fmt.Errorf("check the mapping of %s: %w", t.Table.Name, err)
		}
		if t.agreed && t.as.Table == "" { // no instance publishes under the former ids any more
			as, err := p.res.Source.Records(p.res.Conn).RecordIDs(ctx, p.sql, t.Outbox)
			if err != nil {
				return err
			}
			t.as = as
		}
	}
	return nil
}

func (p *Poller) open(ctx context.Context) (err error) {
	if !p.first {
		if p.res, err = p.res.Fork(); err != nil {
			return err
		}
	}
	p.budget = inflight.NewBudget(p.res.Config.Publish.MaxInFlightBytes / pollers)
	if p.sql, err = slot.ConnectSQL(ctx, p.res.Source.Slot, "poll"); err != nil {
		return err
	}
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
	return p.renewClaim(ctx)
}

// prepareBucket makes sure that the source is not published from a slot too, and removes old entries from the bucket.
func (p *Poller) prepareBucket(ctx context.Context) (err error) {
	if err := p.res.Source.Records(p.res.Conn).CheckKind(ctx); err != nil {
		return err
	}
	if err := p.res.Source.Records(p.res.Conn).MarkPolled(ctx); err != nil {
		return err
	}
	if p.presence.me, err = p.res.Source.Records(p.res.Conn).AsPoller(ctx); err != nil {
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
