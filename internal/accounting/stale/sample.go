package stale

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// sampleSize is how many rows of an outbox one look compares at most.
const sampleSize = 100

// Samples holds the inserts that the next look compares. It is safe for concurrent use.
type Samples struct {
	// byTable holds a *sample for the name of each outbox that has had an insert.
	byTable sync.Map
	// arrived is signalled by the commit of a sampled row.
	arrived chan struct{}
}

// NewSamples returns empty samples.
func NewSamples() *Samples { return &Samples{arrived: make(chan struct{}, 1)} }

// sample is a reservoir: each insert into an outbox since the last look has the same chance to be in it. So it also finds the rows of
// one event type among those of others.
type sample struct {
	inserts atomic.Int64

	mu   sync.Mutex
	rows [sampleSize]*row
}

// take removes and returns the rows of an outbox whose commits have arrived.
func (s *Samples) take(table string) (rows []*row) {
	found, _ := s.byTable.Load(table)
	sample, ok := found.(*sample)
	if !ok {
		return nil
	}
	sample.mu.Lock()
	defer sample.mu.Unlock()
	for i, r := range sample.rows {
		if r != nil && r.tx.end.Load() != 0 {
			rows = append(rows, r)
			sample.rows[i] = nil
		}
	}
	sample.inserts.Store(0)
	return rows
}

// Sampler fills Samples from the replication stream of one session. Only one goroutine may use it. A nil Sampler does nothing.
type Sampler struct {
	samples *Samples
	// byOutbox has no entry for an outbox whose rows cannot be read again.
	byOutbox map[*source.Outbox]*sample
	// open is the transaction that is arriving, if one of its rows was sampled.
	open *transaction
}

// Sampler returns the sampler for a session, or nil if the source does not verify its rows.
func (s *Samples) Sampler(src *source.Source) *Sampler {
	if !src.VerifiesNewRows() {
		return nil
	}
	sampler := &Sampler{samples: s, byOutbox: map[*source.Outbox]*sample{}}
	for _, o := range src.Kept() {
		found, _ := s.byTable.LoadOrStore(o.Table.Name, &sample{})
		sampler.byOutbox[o], _ = found.(*sample)
	}
	return sampler
}

// Insert offers an insert of the transaction that has begun with begin. It keeps none of the memory of values.
func (s *Sampler) Insert(o *source.Outbox, b *event.Binding, values decoder.Tuple, begin *decoder.Begin) {
	if s == nil {
		return
	}
	sample := s.byOutbox[o]
	if sample == nil {
		return
	}
	place := sample.inserts.Add(1) - 1
	if place >= sampleSize {
		place = rand.Int64N(place + 1) //nolint:gosec // no secret
	}
	if place >= sampleSize {
		return
	}
	r := newRow(o, b, values)
	if r == nil {
		return
	}

	if s.open == nil {
		s.open = &transaction{xid: begin.XID, commit: begin.FinalLSN, committedAt: begin.CommitTime}
	}
	r.tx = s.open
	sample.mu.Lock()
	defer sample.mu.Unlock()
	sample.rows[place] = r
}

// Commit ends the transaction of the last inserts. end is the LSN after its commit record.
func (s *Sampler) Commit(end decoder.LSN) {
	if s == nil || s.open == nil {
		return
	}
	s.open.end.Store(uint64(end))
	s.open = nil
	select {
	case s.samples.arrived <- struct{}{}:
	default: // already signalled
	}
}
