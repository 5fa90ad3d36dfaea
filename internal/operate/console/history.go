package console

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

const (
	historySpan = time.Hour
	idleEvery   = 10 * time.Second // between two samples while no page is open
)

// sample is one point of each chart. Unknown values are null.
type sample struct {
	At       int64               `json:"at_ms"` // Unix time
	Retained *slotmonitor.Number `json:"retained"`
	Rate     *slotmonitor.Number `json:"rate"`
	Backlog  *slotmonitor.Number `json:"backlog"` // only with polling
}

// sampleOf returns the values that the charts show. It copies them, so that the history does not keep the facts in memory.
func sampleOf(at time.Time, f *condition.Facts) sample {
	copied := func(n slotmonitor.Number) *slotmonitor.Number { return &n }
	s := sample{At: at.UnixMilli()}
	if r := f.Slot; r != nil && r.Exists && r.Level != slotmonitor.Lost {
		s.Retained = copied(r.Retained)
	}
	if f.Bridge != nil {
		s.Rate = copied(f.Bridge.Rate)
	}
	if f.Backlog != nil {
		s.Backlog = copied(f.Backlog.Rows)
	}
	return s
}

// history holds the samples of the last hour, the oldest first.
type history []sample

// add appends a sample. It removes those that are more than an hour older, and those that are not older, as after the clock was set back.
func (h *history) add(s sample) {
	*h = append(slices.DeleteFunc(*h, func(old sample) bool { return old.At < s.At-historySpan.Milliseconds() || old.At >= s.At }), s)
}

// sampleIdle adds a sample to the history if no page is open. Otherwise the reader of the status adds them.
func (s *Server) sampleIdle(ctx context.Context) {
	if s.pages.anyOpen() {
		return
	}
	reading, cfg, cancel := s.config.WhileAnswered(ctx, statusSilence)
	defer cancel()
	f, _, _ := s.readSource(reading, cfg)
	s.pages.mu.Lock()
	defer s.pages.mu.Unlock()
	s.pages.history.add(sampleOf(time.Now(), &f))
}
