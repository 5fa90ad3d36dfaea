package deliver

import (
	"context"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// endpoint makes the requests. It is an Application, except in the simulation.
type endpoint interface {
	post(ctx context.Context, e *receiver.Event) reply
	probe(ctx context.Context) reply
}

// controller applies the four rules of the package comment. This file decides when a request begins. Its exported methods are safe
// for concurrent use. mu guards the fields below it, whose types have no locks of their own.
type controller struct {
	app endpoint
	// probing is full during a probe. wakeProber tells watch that one may be due.
	probing, wakeProber chan struct{}

	mu        sync.Mutex
	health    health
	stall     stall
	history   history
	pause     pause
	window    window
	scheduler scheduler
	// timer admits requests when a pause ends.
	timer *time.Timer
}

func newController(app endpoint, o Options) *controller {
	c := &controller{
		app:        app,
		probing:    make(chan struct{}, 1),
		wakeProber: make(chan struct{}, 1),
		health:     health{hasPath: o.HealthPath != ""},
		history:    newHistory(),
		window:     newWindow(o.Workers, o.Timeout),
	}
	c.timer = time.AfterFunc(time.Hour, func() { c.update(func(time.Time) {}) })
	c.timer.Stop()
	return c
}

// update calls change with the lock held, and then admits every request that may begin.
func (c *controller) update(change func(now time.Time)) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	change(now)
	for c.admitNext(now) {
	}
}

// admitNext lets one request begin, and reports whether one could.
// The caller holds c.mu. If the pause or the scheduler delays a request, the timer calls update again. A full window needs no timer,
// because every request ends with an update.
func (c *controller) admitNext(now time.Time) bool {
	places := c.places()
	if c.scheduler.waiting() == 0 || c.scheduler.running() >= places {
		return false
	}
	if left := c.pause.end().Sub(now); left > 0 {
		c.timer.Reset(left)
		return false
	}

	r := c.scheduler.choose(conditions{
		now:       now,
		places:    places,
		stalled:   c.stall.concernsAll(now),
		saturated: c.isSaturated(now),
		noSuspect: c.stall.isOutage() && now.Before(c.stall.nextSuspectTrial),
	})
	if r == nil {
		c.timer.Reset(maxPause) // Only failing events wait, and time alone may admit them.
		return false
	}

	c.scheduler.start(r)
	r.isTrial = c.stall.isOutage()
	c.pause.lastRequest = now
	close(r.admitted)
	return true
}

// isSaturated reports whether the application accepts events, but fewer than could be sent.
func (c *controller) isSaturated(now time.Time) bool {
	accepts := now.Sub(c.history.acceptedAt) < max(limitLasts, c.window.timeout)
	return accepts && (c.history.limited(now) || c.window.isNarrowed())
}

// places returns how many requests may be under way.
func (c *controller) places() int {
	if c.stall.isOutage() {
		return 1
	}
	return int(c.window.size)
}

// Window returns how many requests may be under way at present.
func (c *controller) Window() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.places()
}

// Await returns when an event may be sent, or when ctx ends. The Turn has a place in the window until its Send or Cancel. A retry or a suspect
// that has waited long gets receiver.ErrAside instead, unless all events wait for the application.
func (c *controller) Await(ctx context.Context, id string) (receiver.Turn, error) {
	r := &request{controller: c, id: id, admitted: make(chan struct{})}
	var queued int
	c.update(func(now time.Time) {
		c.dropIdleStall(now)
		r.earlier = c.history.events[id]

		q := c.scheduler.queueOf(r)
		q.add(r)
		queued = q.waiting()
	})

	var waitedLong <-chan time.Time
	if r.earlier.queue.isRetryOrSuspect() {
		// A parked event comes back through a query, so those of a long queue leave it less often.
		waitedLong = time.Tick(maxWaitInMemory * time.Duration(1+queued/1000))
	}

	for {
		select {
		case <-r.admitted:
			return r, nil
		case <-ctx.Done():
			r.Cancel()
			return nil, ctx.Err()
		case <-waitedLong:
			if c.Waiting().Cause == "" {
				r.Cancel()
				return nil, receiver.ErrAside
			}
		}
	}
}
