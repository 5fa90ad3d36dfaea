package metrics

import (
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Stats summarises the pipeline's recent samples for status reports. It is safe for concurrent use.
type Stats struct {
	mu sync.Mutex
	// latest holds the values of the last sample.
	latest slotmonitor.Bridge
	// finished is Sample.Finished of the last sample.
	finished decoder.LSN
	// hottestAt is when HotRows was last sampled.
	hottestAt time.Time
	current   window
	// complete is the window before current.
	complete window
	rate     slotmonitor.Number
}

// Sample is the state of the pipeline at one moment.
type Sample struct {
	Confirmed, Received decoder.LSN
	// Finished is the LSN up to which every transaction is stored or parked.
	Finished decoder.LSN
	// Rows counts the rows in memory.
	Rows int
	// Bytes is the memory that they hold.
	Bytes int64
	// Full means that reading is paused because of them.
	Full bool
	// Stored counts the messages that were stored since the session began.
	Stored uint64
	// Stage says where the rows are: see slotmonitor.Bridge.
	Stage string
	// Hottest counts the rows of the aggregate that has most. It is expensive.
	Hottest func() int
}

// window counts samples.
type window struct {
	began     time.Time
	stored    uint64
	all, full int
	stages    map[string]int
}

const (
	// windowLength is how long samples are counted together.
	windowLength = time.Second
	// hottestEvery is how often Sample.Hottest is called.
	hottestEvery = time.Second
)

// NewStats returns Stats without a sample.
func NewStats() *Stats { return &Stats{rate: slotmonitor.Unknown()} }

// Add takes a sample. It may call p.Hottest, with s.mu held. A sample that completes a window sets the rate, which is unknown for the first
// window, or if Stored has fallen.
func (s *Stats) Add(p Sample, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.latest
	s.finished = p.Finished
	b.At = now
	b.Rows = p.Rows
	b.Bytes = p.Bytes
	b.Confirmed, b.Received = p.Confirmed.String(), p.Received.String()
	if now.Sub(s.hottestAt) >= hottestEvery {
		s.hottestAt = now
		b.HotRows = p.Hottest()
	}
	s.current.count(p)
	if age := now.Sub(s.current.began); age >= windowLength {
		s.rate = slotmonitor.Unknown()
		if !s.current.began.IsZero() && p.Stored >= s.current.stored {
			s.rate = slotmonitor.Number(float64(p.Stored-s.current.stored) / age.Seconds())
		}
		s.complete = s.current
		s.current = window{began: now, stored: p.Stored}
	}
}

func (w *window) count(p Sample) {
	w.all++
	if p.Full {
		w.full++
	}
	if w.stages == nil {
		w.stages = map[string]int{}
	}
	w.stages[p.Stage]++
}

// AddInFlight adds to the rows and bytes in flight. Pollers call it, because each knows only its own batch.
func (s *Stats) AddInFlight(rows int, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest.Rows += rows
	s.latest.Bytes += bytes
}

// Reset forgets a session that has ended.
func (s *Stats) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = slotmonitor.Bridge{}
	s.finished = 0
	s.current = window{}
	s.complete = window{}
	s.rate = slotmonitor.Unknown()
	s.hottestAt = time.Time{}
}

// Finished returns the LSN up to which the running session has stored or parked every transaction, or 0.
func (s *Stats) Finished() decoder.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finished
}

// Bridge returns the latest sample, with the rate and the stage of the last full second.
func (s *Stats) Bridge() slotmonitor.Bridge {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, w := s.latest, s.complete
	if w.all == 0 {
		w = s.current
	}
	b.Rate = s.rate
	b.Stage = w.stage()
	b.Paused = 2*w.full > w.all
	return b
}

// stage returns the stage that more than half of the samples have, or "" if there is none.
func (w window) stage() string {
	for stage, n := range w.stages {
		if 2*n > w.all {
			return stage
		}
	}
	return ""
}
