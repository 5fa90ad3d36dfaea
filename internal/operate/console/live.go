package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// pages passes messages to all open pages. While no page is open, only the samples for the history are read.
type pages struct {
	mu     sync.Mutex
	open   map[chan []byte]bool
	stop   context.CancelFunc // ends the readers; nil while no page is open
	status []byte             // the last status message; it and recent are for a page that is opened later
	recent batch
	closed bool

	history history // it is kept when the last page leaves
}

// waiting is how many messages may wait for a slow page. One that is slower is disconnected, and connects again.
const waiting = 32

// join adds a page. The first one starts the readers. It returns nil if the server is ending, or maxPages are open.
// start runs under p.mu. The caller must call leave, also after send has closed the channel.
func (p *pages) join(start func() context.CancelFunc) chan []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.open) >= maxPages {
		return nil
	}
	page := make(chan []byte, waiting)
	if p.stop == nil {
		p.open, p.stop = map[chan []byte]bool{}, start()
	}
	if len(p.history) > 0 {
		page <- message("history", p.history)
	}
	if p.status != nil {
		page <- p.status
	}
	if len(p.recent.Events) > 0 {
		page <- message("events", p.recent)
	}
	p.open[page] = true
	return page
}

// leave removes a page. The last one stops the readers.
func (p *pages) leave(page chan []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, page)
	if len(p.open) == 0 && p.stop != nil {
		p.stop()
		p.stop, p.status, p.recent = nil, nil, batch{}
	}
}

// anyOpen reports whether a page is open.
func (p *pages) anyOpen() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open) > 0
}

func (p *pages) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.stop != nil {
		p.stop()
		p.stop = nil
	}
}

// send passes a message to all pages, and calls remember, unless the reader that sends it has been stopped.
// remember runs under p.mu. send never blocks: it removes a page whose channel is full, and closes that channel.
func (p *pages) send(ctx context.Context, m []byte, remember func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	remember()
	for page := range p.open {
		select {
		case page <- m:
		default:
			delete(p.open, page)
			close(page)
		}
	}
}

// message returns a server-sent event.
func message(name string, data any) []byte {
	text, err := json.Marshal(data)
	if err != nil {
		panic("console: " + err.Error()) // JSON holds all of these types
	}
	return fmt.Appendf(nil, "event: %s\ndata: %s\n\n", name, text)
}

type hello struct {
	Version  string        `json:"version"`
	Source   string        `json:"source"`
	Polls    bool          `json:"polls"`
	ReadOnly bool          `json:"read_only"`
	Payloads bool          `json:"payloads"`
	Outboxes []helloOutbox `json:"outboxes"` // and published tables; their kind is feature if they may have a geometry
}

type helloOutbox struct {
	Table string `json:"table"`
	Kind  string `json:"kind"`
}

// hello returns the first message of a page. A table that may have a geometry has the kind feature, unless the checkpoint shows that it has none.
func (s *Server) hello(ctx context.Context) hello {
	c := s.config
	h := hello{Version: s.Version, Source: c.Source.Name, Polls: c.Polls(), ReadOnly: s.ReadOnly, Payloads: !s.NoPayloads}
	for _, o := range c.Outboxes {
		h.Outboxes = append(h.Outboxes, helloOutbox{o.Table, o.Kind})
	}
	plain := s.plainTables(ctx)
	for _, t := range c.Tables {
		kind := t.Outboxes()[0].Kind
		if plain[t.Table] {
			kind = t.Outbox(false).Kind
		}
		h.Outboxes = append(h.Outboxes, helloOutbox{t.Table, kind})
	}
	return h
}

// helloTimeout is how long a new page waits for the checkpoint.
const helloTimeout = time.Second

// plainTables returns the tables that do not set tables[].geometry, and that the checkpoint records without a geometry. It returns none
// if the checkpoint cannot be read.
func (s *Server) plainTables(ctx context.Context) map[string]bool {
	open := slices.DeleteFunc(slices.Clone(s.config.Tables), func(t config.Table) bool { return t.Geometry != "" })
	if len(open) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	conn, err := s.nats.get(ctx)
	if err != nil {
		return nil
	}
	ledger, err := records.Of(s.src, conn).ReadLedger(ctx)
	if err != nil {
		return nil
	}
	plain := map[string]bool{}
	for _, t := range open {
		geometry := ledger.Tables[t.Table].Signature.Geometry
		hasNone := geometry == "" || geometry == config.NoGeometry
		plain[t.Table] = hasNone && ledger.Status(t.Table).State == changes.Streaming
	}
	return plain
}

// writeTimeout is how long a page may take to read a message.
const writeTimeout = 10 * time.Second

// live serves server-sent events until the page is closed.
func (s *Server) live(w http.ResponseWriter, r *http.Request) {
	page := s.pages.join(s.read)
	if page == nil {
		http.Error(w, "Too many pages of this console are open, or it is stopping. Close a page, and reload this one.", http.StatusServiceUnavailable)
		return
	}
	defer s.pages.leave(page)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a proxy must not collect messages
	connection := http.NewResponseController(w)
	for m, open := message("hello", s.hello(r.Context())), true; open; {
		if connection.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil {
			return
		}
		if _, err := w.Write(m); err != nil || connection.Flush() != nil {
			return
		}
		select {
		case m, open = <-page:
		case <-r.Context().Done():
			return
		}
	}
}

const (
	statusEvery = 2 * time.Second
	eventsEvery = 250 * time.Millisecond
)

// read starts the readers, whose messages all pages share. The result stops them.
func (s *Server) read() context.CancelFunc {
	ctx, stop := context.WithCancel(context.Background())
	t := &tail{Server: s, seen: map[string]place{}}
	s.work.Go(func() {
		every(ctx, statusEvery, func() {
			st := s.status(ctx, t)
			m := message("status", st)
			s.pages.send(ctx, m, func() {
				s.pages.status = m
				s.pages.history.add(st.Sample)
			})
		})
	})
	s.work.Go(func() {
		every(ctx, eventsEvery, func() {
			if b := t.next(ctx); b != nil {
				s.pages.send(ctx, message("events", b), func() {
					s.pages.recent = batch{Events: newest(append(s.pages.recent.Events, b.Events...), firstEvents), Rate: b.Rate}
				})
			}
		})
	})
	return stop
}

// every calls do at once and then at an interval, until ctx ends.
func every(ctx context.Context, interval time.Duration, do func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		do()
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
