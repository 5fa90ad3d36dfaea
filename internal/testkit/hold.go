package testkit

import "sync"

// Hold delays one request of a Proxy's client, or the answer to it. Later data in that direction of the connection waits behind it, and other
// connections go on. Its methods may be called from any goroutine.
type Hold struct {
	chooses func(request []byte) bool
	applied bool
	over    chan struct{}

	mu       sync.Mutex
	asked    map[*link]bool // links that have sent a chosen request, whose answer is to be held
	held     *link
	released bool
}

// HoldRequest holds the first chunk of data from a client that chooses accepts. The server receives it after Release, unless the client has
// reset its connection by then. Calls of chooses do not overlap. A proxy has one Hold at a time.
func (p *Proxy) HoldRequest(chooses func(request []byte) bool) *Hold {
	return p.setHold(chooses, false)
}

// HoldAnswer is HoldRequest, but forwards the request, and holds what the server sends next on that connection.
func (p *Proxy) HoldAnswer(chooses func(request []byte) bool) *Hold { return p.setHold(chooses, true) }

func (p *Proxy) setHold(chooses func([]byte) bool, applied bool) *Hold {
	h := &Hold{chooses: chooses, applied: applied, over: make(chan struct{}), asked: map[*link]bool{}}
	p.hold.Store(h)
	return h
}

// Reached reports whether data is held, or was.
func (h *Hold) Reached() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held != nil
}

// Release forwards the held data. Nothing is held afterwards. It may be called repeatedly.
func (h *Hold) Release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.released {
		h.released = true
		close(h.over)
	}
}

// catch returns a channel that is closed when data may be forwarded, or nil if it may be at once. h may be nil.
func (h *Hold) catch(l *link, fromClient bool, data []byte) <-chan struct{} {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released || h.held != nil {
		return nil
	}
	if fromClient && h.chooses(data) {
		h.asked[l] = true
	}
	if !h.asked[l] || fromClient == h.applied {
		return nil
	}
	h.held = l
	return h.over
}

// holds reports whether data of a link is held now. h may be nil.
func (h *Hold) holds(l *link) bool {
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held == l && !h.released
}
