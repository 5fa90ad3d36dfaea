package pgsession

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// answers adds up what the connections of one task have received.
type answers struct {
	mu       sync.Mutex
	counters []func() uint64
}

func (a *answers) total() (n uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, received := range a.counters {
		n += received()
	}
	return n
}

// Listening returns waits whose WhileAnswered sees the answers on each connection to PostgreSQL that is opened with them. They are for one task,
// because they remember these connections. If w has no limits, they get those of Brief.
func (w Waits) Listening() Waits {
	w.answers = cmp.Or(w.answers, new(answers))
	return w.Or(Brief())
}

// Count adds a connection to those that WhileAnswered sees. received returns how many messages it has received, and must not block.
// Count does nothing before Listening.
func (w Waits) Count(received func() uint64) {
	if a := w.answers; a != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.counters = append(a.counters, received)
	}
}

// WhileAnswered is context.WithTimeout, but the time begins again with each answer. w must be a result of Listening.
//
// Use it for work that grows with the number of tables. A limit on the total would take a distant server for one that does not answer.
func (w Waits) WhileAnswered(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	parent, cancel := context.WithCancel(ctx)
	c := &answered{Context: parent, done: make(chan struct{})}
	go func() {
		c.err = w.answers.awaitSilence(parent, limit)
		close(c.done)
	}()

	return c, func() {
		cancel()
		<-c.done
	}
}

// awaitSilence returns context.DeadlineExceeded once nothing was received for limit, or the error of ctx.
func (a *answers) awaitSilence(ctx context.Context, limit time.Duration) error {
	const looks = 10
	tick := time.NewTicker(limit / looks)
	defer tick.Stop()

	seen := a.total()
	for silent := 0; silent < looks; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}

		silent++
		if now := a.total(); now != seen {
			seen, silent = now, 0
		}
	}
	return context.DeadlineExceeded
}

// answered is the context of WhileAnswered. One of context.WithCancel would end as cancelled, which callers do not take for a timeout.
type answered struct {
	context.Context //nolint:containedctx // it is a context itself

	done chan struct{}
	err  error // is set before done is closed
}

func (c *answered) Done() <-chan struct{} { return c.done }

func (c *answered) Err() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}
