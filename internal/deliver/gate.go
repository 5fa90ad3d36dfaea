package deliver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	// trialEvery is how often an event is sent while the application seems to be down.
	trialEvery = 2 * time.Second
	// aloneFor is the longest time for which other events wait before, and then during, a request that is sent alone.
	aloneFor = 2 * time.Second
	// refusalLasts is how long a refusal explains a wait. An event that is still there is sent again sooner.
	refusalLasts = maxPauseInMemory + 2*maxInterval
)

// gate lets events pass in the order of their arrival: up to a number at a time, at the pace, and during an outage only as a trial.
type gate struct {
	health *health
	// turnstile is full while the first event in line waits for the rest.
	turnstile chan struct{}
	// slots holds a token for each request that is under way.
	slots chan struct{}
	// triedAt is the time of the last trial. It belongs to the holder of the turnstile.
	triedAt time.Time

	waiting atomic.Int64
	// leftAt is when the last event stopped waiting.
	leftAt atomic.Pointer[time.Time]

	mu   sync.Mutex
	pace pace
	// answered signals that the pace has changed.
	answered chan struct{}
}

func newGate(workers int, h *health) *gate {
	g := &gate{health: h, turnstile: make(chan struct{}, 1), slots: make(chan struct{}, workers), answered: make(chan struct{}, 1)}
	g.leftAt.Store(&time.Time{})
	return g
}

// enter waits until the request of an event with this past may begin, and returns the function that ends it.
func (g *gate) enter(ctx context.Context, p past) (leave func(), err error) {
	g.waiting.Add(1)
	defer func() {
		g.leftAt.Store(new(time.Now()))
		g.waiting.Add(-1)
	}()

	if !put(ctx, g.turnstile) {
		return nil, ctx.Err()
	}
	if !put(ctx, g.slots) {
		<-g.turnstile
		return nil, ctx.Err()
	}
	if p.alone {
		g.awaitOthers(ctx)
	}
	g.awaitApplication(ctx)
	g.awaitPace(ctx, p.singledOut())

	if ctx.Err() != nil {
		<-g.slots
		<-g.turnstile
		return nil, ctx.Err()
	}
	if !p.alone {
		<-g.turnstile
		return func() { <-g.slots }, nil
	}

	admitOthers := sync.OnceFunc(func() { <-g.turnstile })
	timer := time.AfterFunc(aloneFor, admitOthers)
	return func() {
		timer.Stop()
		<-g.slots
		admitOthers()
	}, nil
}

// put waits for room in a channel, and returns false if ctx ends first.
func put(ctx context.Context, tokens chan<- struct{}) bool {
	select {
	case tokens <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// signal leaves a token in a channel, unless it has one already.
func signal(tokens chan<- struct{}) {
	select {
	case tokens <- struct{}{}:
	default:
	}
}

func (g *gate) awaitOthers(ctx context.Context) {
	end := time.Now().Add(aloneFor)
	for len(g.slots) > 1 && time.Now().Before(end) {
		if !sleep(ctx, time.Millisecond) {
			return
		}
	}
}

// awaitApplication returns when the application is up, or a trial is due.
func (g *gate) awaitApplication(ctx context.Context) {
	state := g.health.state()
	if !state.down() {
		return
	}

	pause := trialEvery - min(time.Since(state.outage.Since), time.Since(g.triedAt))
	trial := time.NewTimer(pause)
	defer trial.Stop()
	select {
	case g.triedAt = <-trial.C:
	case <-state.ended:
	case <-ctx.Done():
	}
}

func (g *gate) awaitPace(ctx context.Context, singledOut bool) {
	for {
		g.mu.Lock()
		now := time.Now()
		left := g.pace.next(singledOut).Sub(now)
		if left <= 0 {
			g.pace.began = now
		}
		g.mu.Unlock()

		if left <= 0 {
			return
		}
		select {
		case <-time.After(left):
		case <-g.answered:
		case <-ctx.Done():
			return
		}
	}
}

func (g *gate) accepted(singledOut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pace.accepted(singledOut)
	signal(g.answered)
}

// refused lowers the rate, and returns how many requests in a row were refused.
func (g *gate) refused(r reply) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pace.refused(r, time.Now())
	signal(g.answered)
	return g.pace.refusedInRow
}

func (g *gate) refusedAgain() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pace.refusedAgain()
}

// inDemand reports whether events wait. A parked one waits in its table for a moment after each trial.
func (g *gate) inDemand() bool {
	return g.waiting.Load() > 0 || time.Since(*g.leftAt.Load()) < probeTimeout
}

// refusals returns the wait of events that are all refused, or a zero one.
func (g *gate) refusals() receiver.Wait {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := &g.pace
	if p.refusedInRow < generalRun || time.Since(p.refusedAt) > refusalLasts+p.last.retryAfter {
		return receiver.Wait{}
	}
	return p.last.asRefusal(p.refusedSince)
}

// slowedBy returns the refusal because of which events are waiting for the pace, or "".
func (g *gate) slowedBy() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pace.interval == 0 || g.waiting.Load() == 0 {
		return ""
	}
	return g.pace.last.reason
}
