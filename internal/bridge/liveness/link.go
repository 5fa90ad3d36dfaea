package liveness

import "sync"

// Link is the state of the NATS connection. Callbacks of the client update it, and the loop reads it. Disconnections are counted,
// so that the loop notices one even if the connection is back already.
type Link struct {
	mu      sync.Mutex
	up      bool
	drops   uint64
	why     string
	fatal   error
	Changed chan struct{} // holds a value after a change
}

func NewLink() *Link { return &Link{Changed: make(chan struct{}, 1)} }

func (l *Link) Lost(err error) {
	why := "disconnected"
	if err != nil {
		why = err.Error()
	}
	l.change(func() { l.up, l.why, l.drops = false, why, l.drops+1 })
}

func (l *Link) Back() { l.change(func() { l.up = true }) }

// Unreached records why the first connection could not be made.
func (l *Link) Unreached(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.up {
		l.why = err.Error()
	}
}

func (l *Link) Refused(err error) { l.change(func() { l.fatal = err }) }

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
	Up    bool
	Drops uint64
	Why   string
	Fatal error
}

func (l *Link) State() LinkState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return LinkState{l.up, l.drops, l.why, l.fatal}
}
