// Package liveness tells whether NATS is connected, and whether the process was frozen.
package liveness

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
)

// Link is the state of the NATS connection. Callbacks of the client update it, and the loop reads it. Disconnections are counted,
// so that the loop notices one even if the connection is back already.
type Link struct {
	mu    sync.Mutex
	up    bool
	lost  bool
	drops uint64
	why   string
	fault natsfault.Fault
	fatal error
	// asking ends the request that Ask is making. It is nil if there is none.
	asking context.CancelCauseFunc
	// Changed holds a value after a change.
	Changed chan struct{}
}

// NewLink returns a link that is not up yet.
func NewLink() *Link { return &Link{Changed: make(chan struct{}, 1)} }

// Lost records a disconnection. err may be nil.
func (l *Link) Lost(err error) {
	why := "disconnected"
	if err != nil {
		why = err.Error()
	}
	l.change(func() {
		l.up = false
		l.lost = true
		l.why, l.fault = why, natsfault.Of(err)
		l.drops++
	})
}

// Back records that the connection is up.
func (l *Link) Back() { l.change(func() { l.up, l.lost = true, false }) }

// Unreached records why the first connection could not be made.
func (l *Link) Unreached(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.up {
		l.why, l.fault = err.Error(), natsfault.Of(err)
	}
}

// Refused records that the connection cannot be used any more. While Ask is running, any denied permission is taken for that of its request, and
// ends only that.
func (l *Link) Refused(err error) {
	l.change(func() {
		if l.asking != nil && errors.Is(err, nats.ErrPermissionViolation) {
			l.asking(err)
		} else {
			l.fatal = err
		}
	})
}

// Closed records that a refused connection was closed, so that another can take its place.
func (l *Link) Closed(why error) {
	l.change(func() {
		l.up = false
		l.lost = false
		l.why, l.fault = why.Error(), natsfault.Of(why)
		l.drops++
		l.fatal = nil
	})
}

// Ask makes a request that the user need not be allowed to make. The server does not answer a denied one, so a denial ends it, and is its
// error. Only one goroutine may call Ask at a time.
func (l *Link) Ask(ctx context.Context, request func(context.Context) error) error {
	ctx, deny := context.WithCancelCause(ctx)
	defer deny(nil)
	l.change(func() { l.asking = deny })
	defer l.change(func() { l.asking = nil })
	if err := request(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (l *Link) change(do func()) {
	l.mu.Lock()
	do()
	l.mu.Unlock()
	select {
	case l.Changed <- struct{}{}:
	default:
	}
}

// LinkState is the state of a Link at one moment.
type LinkState struct {
	Up bool
	// Reconnecting means that the connection has broken. It is false if the bridge has closed it, or has never had one.
	Reconnecting bool
	// Drops counts the disconnections so far.
	Drops uint64
	// Why is the reason why the connection was last down.
	Why string
	// Fault names that reason.
	Fault natsfault.Fault
	// Fatal is set if the connection cannot be used any more.
	Fatal error
}

// IsOutage reports whether the connection is down for another reason than a refused subject, after which the bridge replaces it itself.
func (s LinkState) IsOutage() bool {
	afterRefusal := s.Fault == natsfault.Subject || errors.Is(s.Fatal, nats.ErrPermissionViolation)
	return !s.Up && !afterRefusal
}

func (l *Link) State() LinkState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return LinkState{l.up, l.lost, l.drops, l.why, l.fault, l.fatal}
}
