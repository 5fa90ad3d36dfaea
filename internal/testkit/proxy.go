package testkit

import (
	"errors"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy forwards connections to a server, and can disturb them as a network would. Its methods may be called from any
// goroutine.
type Proxy struct {
	target   atomic.Pointer[string]
	listener *net.TCPListener
	passed   atomic.Int64
	latency  atomic.Int64                 // nanoseconds
	rate     atomic.Int64                 // bytes per second; 0: unlimited
	cuts     atomic.Pointer[[]*CommitCut] // nil: none
	paused   atomic.Pointer[pause]        // nil: not paused
	before   atomic.Pointer[func([]byte)] // nil: none
	hold     atomic.Pointer[Hold]         // nil: none

	mu    sync.Mutex
	state proxyState
	links map[*link]bool
}

// proxyState determines what happens to new connections.
type proxyState int

const (
	passing    proxyState = iota
	refusing              // reset at once
	swallowing            // accepted, never answered
	ended
)

// NewProxy starts a proxy for the server at target, a host and port. It runs until the test ends.
func NewProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{listener: listener, links: map[*link]bool{}}
	p.SetTarget(target)
	go p.accept()
	t.Cleanup(func() {
		listener.Close()
		p.become(ended, (*link).reset)
	})
	return p
}

// ProxyURL starts a proxy for the server that a URL names, and returns the same URL with the proxy's address.
func ProxyURL(t testing.TB, target string) (p *Proxy, through string) {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	p = NewProxy(t, u.Host)
	u.Host = p.Address()
	return p, u.String()
}

// Address returns the host and port that clients connect to.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// SetTarget directs new connections to another server, as when an address is taken over.
func (p *Proxy) SetTarget(target string) { p.target.Store(&target) }

// Passed returns how many chunks of data were forwarded.
func (p *Proxy) Passed() int64 { return p.passed.Load() }

// Cut resets every connection. New ones are forwarded.
func (p *Proxy) Cut() { p.become(passing, (*link).reset) }

// Close closes every connection in order. New ones are forwarded.
func (p *Proxy) Close() { p.become(passing, (*link).close) }

// Refuse resets every connection, and every new one until Heal.
func (p *Proxy) Refuse() { p.become(refusing, (*link).reset) }

// Swallow makes every connection half-open for good: it stays open, but nothing passes any more, and neither side
// notices when the other closes it. The same happens to new connections until Heal, which does not revive any of them.
func (p *Proxy) Swallow() { p.become(swallowing, (*link).swallow) }

// Heal forwards new connections again.
func (p *Proxy) Heal() { p.become(passing, func(*link) {}) }

// Slow delays all data by latency in each direction, and limits each direction of a connection to bytesPerSecond. 0
// removes either limit.
func (p *Proxy) Slow(latency time.Duration, bytesPerSecond int) {
	p.latency.Store(int64(latency))
	p.rate.Store(int64(bytesPerSecond))
}

// Pause holds back all data in both directions until Resume, like a network that loses every packet for a while. If a
// side resets its connection meanwhile, the data that it has sent is discarded, because a kernel would not retransmit
// it either. This is true of the first 8 MB in each direction.
func (p *Proxy) Pause() { p.paused.Store(&pause{over: make(chan struct{})}) }

// Resume ends a Pause.
func (p *Proxy) Resume() {
	if paused := p.paused.Swap(nil); paused != nil {
		close(paused.over)
	}
}

// BeforeSending calls do with each chunk of data from a client, and holds the chunk back until do returns. Calls for different connections
// may overlap.
func (p *Proxy) BeforeSending(do func(data []byte)) { p.before.Store(&do) }

// pause lasts until over is closed.
type pause struct{ over chan struct{} }

// become sets the state for new connections, and calls do for each existing one.
func (p *Proxy) become(s proxyState, do func(*link)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state == ended {
		return
	}
	p.state = s
	for l := range p.links {
		if s == ended {
			close(l.over)
		}
		do(l)
	}
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.AcceptTCP()
		if err != nil {
			return
		}
		go p.serve(client)
	}
}

// serve connects a client to the server until one of them closes the connection.
func (p *Proxy) serve(client *net.TCPConn) {
	l := &link{client: client, dead: make(chan struct{}), over: make(chan struct{})}
	if p.now() == passing {
		if server, err := net.DialTimeout("tcp", *p.target.Load(), 5*time.Second); err == nil {
			l.server, _ = server.(*net.TCPConn)
		}
	}
	switch p.admit(l) {
	case swallowing:
		<-l.over
	case passing:
		var both sync.WaitGroup
		both.Go(func() { p.pass(l, l.server, l.client) })
		both.Go(func() { p.pass(l, l.client, l.server) })
		both.Wait()
		l.close()
		p.mu.Lock()
		delete(p.links, l)
		p.mu.Unlock()
	default:
		l.reset()
	}
}

func (p *Proxy) now() proxyState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// admit returns what happens to a new link. It is refused if the server could not be reached.
func (p *Proxy) admit(l *link) proxyState {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.state
	switch {
	case s == swallowing:
		l.swallow()
	case s == passing && l.server == nil:
		return refusing
	case s != passing:
		return s
	}
	p.links[l] = true
	return s
}

// chunk is the data of one read, with the time at which it is to arrive.
type chunk struct {
	data []byte
	due  time.Time
	held <-chan struct{} // if not nil, the data also waits until this is closed
}

// pass forwards one direction of a link until either side closes it. It discards the data of a swallowed link.
func (p *Proxy) pass(l *link, to, from *net.TCPConn) {
	underway := make(chan chunk, 2048) // limits the data in transit; when it is full, the sender blocks
	var writing sync.WaitGroup
	writing.Go(func() { p.deliver(l, to, underway) })
	for {
		data := make([]byte, 4<<10)
		n, err := from.Read(data)
		if do := p.before.Load(); do != nil && n > 0 && from == l.client {
			(*do)(data[:n])
		}
		if n > 0 && !l.isDead() && p.forwards(l, from, data[:n]) {
			p.limitRate(l, n)
			underway <- chunk{data[:n], time.Now().Add(time.Duration(p.latency.Load())), p.hold.Load().catch(l, from == l.client, data[:n])}
		}
		if err != nil {
			if p.paused.Load() != nil && !errors.Is(err, io.EOF) {
				l.swallow() // the reset is lost as well
			} else if p.hold.Load().holds(l) && !errors.Is(err, io.EOF) {
				l.reset() // a kernel would not retransmit the held data
			}
			break
		}
	}
	close(underway)
	writing.Wait()
	if l.isDead() {
		<-l.over // the other side must not notice
	}
	if !l.broken.Load() {
		_ = to.CloseWrite() // it fails only if the connection is closed
	}
}

// forwards reports whether to forward data.
func (p *Proxy) forwards(l *link, from *net.TCPConn, data []byte) bool {
	cuts := p.cuts.Load()
	if cuts == nil {
		return true
	}
	for _, c := range *cuts {
		if from == l.client && !c.sent(l, data) || from == l.server && !c.answered(l) {
			return false
		}
	}
	return true
}

// limitRate waits for as long as n bytes take at the configured rate.
func (p *Proxy) limitRate(l *link, n int) {
	if rate := p.rate.Load(); rate > 0 {
		l.wait(time.Duration(n) * time.Second / time.Duration(rate))
	}
}

// deliver writes chunks when they are due. It always drains the channel to its end.
func (p *Proxy) deliver(l *link, to *net.TCPConn, underway <-chan chunk) {
	for c := range underway {
		l.wait(time.Until(c.due))
		if c.held != nil {
			l.waitFor(c.held)
		}
		if paused := p.paused.Load(); paused != nil {
			l.waitFor(paused.over)
		}
		if l.isDead() {
			continue
		}
		if _, err := to.Write(c.data); err != nil {
			l.close() // so that the other direction's reader ends as well
			continue
		}
		p.passed.Add(1)
	}
}
