package poller

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// workers is the number of workers in an instance. While PostgreSQL marks the rows of one batch, another batch is published. On
// two cores a fourth worker was no faster.
const workers = 3

// session holds what the workers of an instance share, and hands each the parts that it needs. It borrows streams and presence from the Starter.
// The session runs in the Starter's goroutine until a worker fails, and the instance then begins a new one.
type session struct {
	// progress holds what the workers know together about each outbox, such as where a search may begin. The key is the outbox's name.
	progress map[string]*progress
	presence *presence
	lull     *lull
	streams  *Streams
	full     *fullStreams
	room     bucket.Room
	setbacks *setbacks
	// awaitingRows counts the workers that cannot mark their rows, because the application has locked one of them: see finishRows.
	awaitingRows atomic.Int32
	// counts must be held to call Metrics.CountStored, which is not safe for concurrent use.
	counts sync.Mutex
	// prepared is closed once the first worker has checked the mapping of each outbox. The other workers wait for that. Before it, they
	// may publish no outbox, so their pass would do nothing, and still show the session as working: see prove.
	prepared chan struct{}
	// unproven counts the workers that have yet to complete a pass over the outboxes while no stream is full. When it reaches zero, the
	// session is reported as working: see prove.
	unproven atomic.Int32
}

// newSession returns the shared state for a new session. Its workers are started by run. Streams.Load must have been called on streams.
func newSession(r *instance.Resources, streams *Streams, present *presence) *session {
	s := &session{
		progress: map[string]*progress{},
		presence: present,
		prepared: make(chan struct{}),
		streams:  streams,
		setbacks: &setbacks{health: r.Health, log: r.Log, byTable: map[string]setback{}},
		full:     &fullStreams{health: r.Health, forget: forgetFull + r.Config.Poll.MaxDelay, refused: map[outboxStream]time.Time{}},
		lull:     &lull{ended: make(chan struct{}), short: min(2*r.Config.Poll.MinDelay, r.Config.Poll.MaxDelay)},
	}
	for _, o := range r.Source.Outboxes {
		s.progress[o.Table.Name] = &progress{floor: floor{orderValue: lowest, newest: lowest}}
		o.Stream.SetLostUpTo(streams.of(o.StreamName).lostUpTo())
	}
	return s
}

// run starts the workers, and publishes until ctx ends or one of them fails. The caller then runs another session, unless the error is
// permanent. The streams and the bucket of parked rows must be open. found holds the definitions of the outboxes.
//
// A command that publishes by itself runs only the first worker, which saves connections.
func (s *session) run(ctx context.Context, r *instance.Resources, found survey) error {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	defer r.Stall.During(leave, r.Conn.Drop)()
	defer r.Metrics.Active.Set(0)
	defer r.ForgetParked()
	defer r.Health.Rest()
	defer r.Health.Carry(health.ProblemPublish)
	s.room.Refresh(ctx, r, nil)

	n := workers
	if r.ForCommand {
		n = 1
	}
	s.unproven.Store(int32(n))
	missing := n
	if s.presence.question != nil {
		missing--
	}
	conns, err := connect(ctx, r.Source, missing)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	defer s.presence.standIn(ctx, r)()

	var running sync.WaitGroup
	for i := range n {
		if i == len(conns) { // the last worker takes the connection of the question
			if err := s.presence.question.wait(); err != nil {
				leave(err)
				break
			}
			conns = append(conns, s.presence.question.sql)
		}
		own := r
		if i > 0 {
			if own, err = r.Fork(); err != nil {
				closeAll(ctx, conns[i:])
				leave(err)
				break
			}
		}
		w := s.newWorker(own, conns[i])
		open, loop := w.open, w.loop
		if i == 0 {
			c := w.newChores(sync.OnceFunc(func() { close(s.prepared) }))
			open, loop = func(ctx context.Context) error { return c.open(ctx, found) }, c.loop
		}
		if err := open(ctx); err != nil {
			w.close()
			closeAll(ctx, conns[i+1:])
			leave(err)
			break
		}
		running.Go(func() {
			defer w.close()
			leave(retryIfAltered(loop(ctx)))
		})
	}

	running.Go(func() { leave(r.FollowStreams(ctx)) })
	running.Go(func() {
		for retry.Sleep(ctx, time.Second) == nil {
			s.room.Refresh(ctx, r, bucket.RemoveOldPolled)
			r.RefreshDamage(ctx)
			r.RefreshGap(ctx)
		}
	})
	running.Wait()
	return context.Cause(ctx)
}

// connect opens a connection for each of n workers. If one fails, it closes the others. So a start that lacks a connection
// ends before it records that the source is polled.
//
// The connections are opened in parallel to keep this step short. During it, this instance does not answer other instances
// that ask who polls its tables.
func connect(ctx context.Context, src *source.Source, n int) ([]*pgx.Conn, error) {
	var all errgroup.Group
	conns := make([]*pgx.Conn, n)
	for i := range conns {
		all.Go(func() (err error) {
			conns[i], err = src.ConnectSQL(ctx, "poll")
			return err
		})
	}
	if err := all.Wait(); err != nil {
		closeAll(ctx, slices.DeleteFunc(conns, func(sql *pgx.Conn) bool { return sql == nil }))
		return nil, err
	}
	return conns, nil
}

func closeAll(ctx context.Context, conns []*pgx.Conn) {
	for _, sql := range conns {
		source.CloseSQL(ctx, sql)
	}
}
