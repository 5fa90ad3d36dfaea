package pgsession

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// roomWait is how long one login waits for a free connection, and roomEvery how often it tries.
	roomWait  = 5 * time.Second
	roomEvery = 250 * time.Millisecond
	// crowdedLimit is how long such waits may keep failing. A pause of that length begins the count anew.
	crowdedLimit = 15 * time.Second
)

var errQueued = errors.New("connect to PostgreSQL: the login has worked, but statements get no answer, as when a pool is full")

// CrowdedError means that PostgreSQL or a pooler has no free connection for a command.
type CrowdedError struct{ Err error }

func (e *CrowdedError) Error() string { return e.Err.Error() }

// Unwrap returns the refusal.
func (e *CrowdedError) Unwrap() error { return e.Err }

// Crowding is what the logins of one command have learned about free connections.
type Crowding struct {
	stop context.CancelCauseFunc
	// refused is closed by noteRefusal.
	refused     chan struct{}
	noteRefusal func()

	mu sync.Mutex
	// accepted holds the names of the logins that have worked.
	accepted map[string]bool
	// firstFailure and lastFailure bound the present run of failed waits.
	firstFailure, lastFailure time.Time
}

// UntilCrowded calls run with waits whose logins wait some seconds for a free connection. If they keep failing, it ends the context of run,
// and returns a *CrowdedError. A bridge would try again without end, also if the command itself holds the other connections.
func (w Waits) UntilCrowded(ctx context.Context, run func(context.Context, Waits) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	refused := make(chan struct{})
	w.Crowding = &Crowding{stop: stop, refused: refused, noteRefusal: sync.OnceFunc(func() { close(refused) }), accepted: map[string]bool{}}

	err := run(ctx, w)
	if crowded, ok := errors.AsType[*CrowdedError](context.Cause(ctx)); ok {
		return crowded
	}
	return err
}

// Crowded returns a channel that is closed once a login has found no free connection. It is nil if c is.
func (c *Crowding) Crowded() <-chan struct{} {
	if c == nil {
		return nil
	}
	return c.refused
}

// WaitForRoom calls connect, which is the login of that name. Unless c is nil, it repeats that for some seconds while no connection is
// free, and then returns a *CrowdedError.
func (c *Crowding) WaitForRoom(ctx context.Context, name string, connect func() error) error {
	if c == nil {
		return connect()
	}
	for began := time.Now(); ; {
		err := connect()
		if !c.lacksRoom(name, err) {
			return err
		}
		c.noteRefusal()
		if time.Since(began) >= roomWait || retry.Sleep(ctx, roomEvery) != nil {
			return c.fail(err)
		}
	}
}

// lacksRoom notes the result of a login, and reports whether a limit has refused it. PgBouncer has one code for all refusals, so that counts
// only if the same login has worked before.
func (c *Crowding) lacksRoom(name string, err error) bool {
	const tooManyConnections, refusedByPooler = "53300", "08P01"
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.accepted[name] = true
	}
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || PoolerRefusesSecret(refusal) {
		return false
	}
	return refusal.Code == tooManyConnections || (refusal.Code == refusedByPooler && c.accepted[name])
}

// fail notes a failed wait, and ends the command if waits have failed for crowdedLimit.
func (c *Crowding) fail(refusal error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.lastFailure) > crowdedLimit {
		c.firstFailure = now
	}
	c.lastFailure = now

	err := &CrowdedError{refusal}
	if now.Sub(c.firstFailure) >= crowdedLimit {
		c.stop(err)
	}
	return err
}
