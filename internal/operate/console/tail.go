package console

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Event is an event in a stream, without its headers and body.
type Event struct {
	Stream        string     `json:"stream"`
	Seq           uint64     `json:"seq"`
	Subject       string     `json:"subject"`
	ID            string     `json:"id"`              // schema.table:id of the outbox row, or schema.table:key
	Table         string     `json:"table,omitempty"` // set if it is a published table
	Marker        string     `json:"marker,omitempty"`
	Type          string     `json:"type"`
	AggregateType string     `json:"aggregate_type"`
	AggregateID   string     `json:"aggregate_id"`
	CommittedAt   *time.Time `json:"committed_at"`
	StoredAt      time.Time  `json:"stored_at"`
	Size          int        `json:"size"` // of the body, in bytes
	Late          *string    `json:"late"`
	Left          bool       `json:"left"`
	Point         *point     `json:"point"`
	Previous      *point     `json:"previous"`
	// After is a sequence before Seq. No event of the source lies between the two, so a page can tell where it lacks events.
	After uint64 `json:"after,omitzero"`
}

type point [2]float64 // longitude and latitude

// batch is what pages get at once. Skipped counts the events that were not read.
type batch struct {
	Events  []*Event `json:"events"`
	Skipped uint64   `json:"skipped"`
	Rate    float64  `json:"rate"` // events per second
}

// tail reads the newest events of the streams one by one. It reads at most so many and so many bytes at once, so its cost does not
// grow with the number of events.
type tail struct {
	*Server
	seen   map[string]place // by stream
	counts []count
	rate   float64 // as it was last sent
	rare   trickle

	mu      sync.Mutex
	latency []latency

	postgres string // version of the server; only the goroutine that reads the status uses it
}

// place is how far a stream was read.
type place struct {
	last  uint64 // the stream's last sequence at that time
	after uint64 // Event.After of the next event, unless messages are left unread before it
}

const (
	firstEvents = 100 // for a page that has just been opened
	maxEvents   = 50
	maxBytes    = 1 << 20
	atOnce      = 8 // requests
	readTimeout = 5 * time.Second
)

// next returns what was stored since the last call, nil if there is nothing to report. The first call returns the newest events. A stream that
// cannot be read keeps its position for the next call. A changed rate is reported even without events. Only one goroutine may call next.
func (t *tail) next(ctx context.Context) *batch {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	conn, err := t.nats.get(ctx)
	if err != nil {
		return nil // the status shows why
	}

	b, stored := &batch{Events: []*Event{}}, uint64(0)
	limit := maxEvents
	if len(t.seen) == 0 {
		limit = firstEvents
	}
	for _, st := range t.config.Streams {
		state, err := streamState(ctx, conn, st.Name)
		if err != nil {
			continue // the status shows why
		}
		at, known := t.seen[st.Name]
		from := at.last
		if !known || state.LastSeq < at.last { // the first look, or the stream was created again
			from = state.LastSeq - min(state.LastSeq, firstEvents)
		} else {
			stored += state.LastSeq - at.last
		}
		from = max(from, max(state.FirstSeq, 1)-1)
		events, skipped, err := t.read(ctx, conn, st.Name, from, state.LastSeq, limit)
		if err != nil {
			continue
		}
		if from+skipped != at.last {
			at.after = from + skipped
		}
		for _, e := range events {
			e.After, at.after = at.after, e.Seq
			if known {
				t.rare.add(time.Now()) // the server's clock may differ
			} else {
				t.rare.add(e.StoredAt)
			}
		}
		t.seen[st.Name] = place{last: state.LastSeq, after: at.after}
		b.Events, b.Skipped = append(b.Events, events...), b.Skipped+skipped
	}

	slices.SortStableFunc(b.Events, func(a, b *Event) int { return a.StoredAt.Compare(b.StoredAt) })
	all := len(b.Events)
	b.Events = newest(b.Events, limit)
	b.Skipped += uint64(all - len(b.Events))

	now := time.Now()
	b.Rate = t.rare.steady(now, t.measure(now, stored))
	t.addLatency(b.Events)
	if len(b.Events) == 0 && b.Skipped == 0 && b.Rate == t.rate {
		return nil
	}
	t.rate = b.Rate
	return b
}

// newest returns the last n events.
func newest(events []*Event, n int) []*Event {
	return slices.Clone(events[max(0, len(events)-n):])
}

// streamState returns what a stream holds.
func streamState(ctx context.Context, conn *publish.Conn, name string) (*jetstream.StreamState, error) {
	stream, err := conn.JetStream().Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	return &stream.CachedInfo().State, nil
}

// read returns at most limit of the source's events in (after, last], and how many messages it has not read. It prefers the newest, stops after
// about maxBytes, and returns them in the stream's order. Deleted messages and those of other publishers use up the limit, but do not count as
// skipped.
func (t *tail) read(ctx context.Context, conn *publish.Conn, stream string, after, last uint64, limit int) (events []*Event, skipped uint64, err error) {
	if last <= after {
		return nil, 0, nil
	}
	from := max(after, last-min(last, uint64(limit)))
	skipped = from - after
	found := make([]*Event, last-from)
	var bytes atomic.Int64
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(atOnce)
	for seq := last; seq > from; seq-- {
		if bytes.Load() > maxBytes {
			skipped += seq - from
			break
		}
		readers.Go(func() error {
			m, err := conn.Message(ctx, stream, seq)
			if err != nil || m == nil {
				return err
			}
			bytes.Add(int64(len(m.Data)))
			found[seq-from-1] = t.eventOf(m)
			return nil
		})
	}
	err = readers.Wait()
	return slices.DeleteFunc(found, func(e *Event) bool { return e == nil }), skipped, err
}

// eventOf returns the event in a message, nil if the message does not belong to the source.
func (s *Server) eventOf(m *publish.Message) *Event {
	id, ok := m.ID(s.config.Source.Name)
	if !ok {
		return nil
	}
	e := &Event{Stream: m.Stream, Seq: m.Seq, Subject: m.Subject, ID: id.Table + ":" + event.KeyID(id.Key), StoredAt: m.At.UTC(), Size: len(m.Data), Left: id.Left}
	e.Type, _ = event.DecodeHeaderValue(m.Header.Get(event.HeaderEventType))
	e.AggregateType, e.AggregateID, _ = m.Aggregate()
	if at := m.CommittedAt(); !at.IsZero() {
		e.CommittedAt = &at
	}
	if late := m.Header.Get(event.HeaderLate); late != "" {
		e.Late = &late
	}
	o := s.src.Outbox(id.Table)
	if o != nil && o.Changes != nil {
		e.ID, e.Table, e.Marker = id.Table+":"+e.AggregateID, id.Table, m.Header.Get(event.HeaderMarker)
	}
	if hasFeatures(o) && !s.NoPayloads {
		var body struct {
			BBox     box                `json:"bbox"`
			Previous struct{ BBox box } `json:"previous"`
		}
		if json.Unmarshal(m.Data, &body) == nil {
			e.Point, e.Previous = body.BBox.middle(), body.Previous.BBox.middle()
		}
	}
	return e
}

// hasFeatures reports whether the bridge, and not an application, makes the bodies of an outbox or table. o may be nil.
func hasFeatures(o *source.Outbox) bool {
	return o != nil && (o.Table.Kind == event.KindFeature || o.Changes != nil)
}

// box is west, south, east and north. West is greater than east across the antimeridian.
type box []float64

// middle returns the centre of a box, or nil unless it has four numbers.
func (b box) middle() *point {
	if len(b) != 4 {
		return nil
	}
	west, east := b[0], b[2]
	if west > east {
		east += 360
	}
	lon := (west + east) / 2
	if lon > 180 {
		lon -= 360
	}
	return &point{lon, (b[1] + b[3]) / 2}
}

// count is how many messages were stored before a moment.
type count struct {
	at     time.Time
	stored uint64
}

// rateWindow is the time over which the rate is measured.
const rateWindow = 5 * time.Second

// measure records that stored messages were added since the last call, and returns the messages per second over rateWindow.
func (t *tail) measure(now time.Time, stored uint64) float64 {
	if n := len(t.counts); n > 0 {
		stored += t.counts[n-1].stored
	}
	t.counts = append(t.counts, count{now, stored})
	t.counts = slices.DeleteFunc(t.counts, func(c count) bool { return now.Sub(c.at) > rateWindow })
	first := t.counts[0]
	if stored == first.stored {
		return 0
	}
	return math.Round(10*float64(stored-first.stored)/now.Sub(first.at).Seconds()) / 10
}

// latency is the time from the commit of a row until its event was stored.
type latency struct {
	at time.Time
	ms float64
}

const (
	latencyWindow = 5 * time.Minute
	maxLatencies  = 1000
)

// addLatency records the latencies of events that were not late for a known reason.
func (t *tail) addLatency(events []*Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range events {
		if e.Late == nil && e.CommittedAt != nil {
			t.latency = append(t.latency, latency{e.StoredAt, max(0, float64(e.StoredAt.Sub(*e.CommittedAt).Microseconds())/1000)})
		}
	}
	if extra := len(t.latency) - maxLatencies; extra > 0 {
		t.latency = slices.Delete(t.latency, 0, extra)
	}
}

// percentiles returns the latencies of the last minutes, nil if there were no events.
func (t *tail) percentiles(now time.Time) *latencyJSON {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.latency = slices.DeleteFunc(t.latency, func(l latency) bool { return now.Sub(l.at) > latencyWindow })
	n := len(t.latency)
	if n == 0 {
		return nil
	}
	sorted := slices.SortedFunc(slices.Values(t.latency), func(a, b latency) int { return cmp.Compare(a.ms, b.ms) })
	return &latencyJSON{P50: sorted[n/2].ms, P99: sorted[n*99/100].ms, Samples: n}
}
