package status

import (
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Summary is the worst level of all parts, and the reasons why it is not ok.
type Summary struct {
	Level   slotmonitor.Level    `json:"level"`
	Reasons []string             `json:"reasons,omitempty"`
	Unsent  []slotmonitor.Unsent `json:"unsent,omitempty"`
}

// raise adds reasons, and sets the level unless it is worse already.
func (s *Summary) raise(level slotmonitor.Level, reasons ...string) {
	if all := slotmonitor.Levels(); slices.Index(all, level) > slices.Index(all, s.Level) {
		s.Level = level
	}
	s.Reasons = append(s.Reasons, reasons...)
}

func (st *Status) summarize() {
	if st.Slot != nil {
		st.raise(st.Slot.Level, st.Slot.Reasons...)
		st.addAdvice()
	} else {
		st.addUnreadable(st.Bridge)
	}
	st.addBridge(st.Bridge)
	st.raiseUnsent()
	st.addTables()
}

// addAdvice names the way back from an incident that the slot shows.
func (st *Status) addAdvice() {
	switch r := st.Slot; {
	case r.Level == slotmonitor.Lost:
		st.raise(r.Level, incident.SlotLost.Advice())
	case !r.Exists && r.Level != slotmonitor.OK:
		st.raise(r.Level, "unless this is before the first start, "+incident.SlotMissing.Advice())
	case slices.ContainsFunc(r.Causes, func(c slotmonitor.Cause) bool { return c.Kind == slotmonitor.CauseDrift }):
		st.raise(r.Level, incident.PublicationAltered.Advice())
	}
}

func (st *Polled) summarize(cfg *config.Config) {
	st.raise(slotmonitor.OK)
	if b := st.Backlog; b == nil {
		st.addUnreadable(st.Bridge)
	} else if level := BacklogLevel(cfg, b, st.Bridge); level != slotmonitor.OK {
		st.raise(level, "the oldest unpublished row is "+b.Age.Span("")+" old")
	}
	st.addBridge(st.Bridge)
	st.raiseUnsent()
}

// BacklogLevel returns the level of polled tables. Parked rows count as unpublished there, so with them an age is only a warning.
func BacklogLevel(cfg *config.Config, b *slotmonitor.Backlog, bridge *slotmonitor.Bridge) slotmonitor.Level {
	older := func(limit time.Duration) bool { return limit > 0 && b.Age.Known() && b.Age.Duration() >= limit }
	switch {
	case older(cfg.Monitor.Critical.Age) && (bridge == nil || bridge.Parked == 0):
		return slotmonitor.Critical
	case older(cfg.Monitor.Warn.Age):
		return slotmonitor.Warn
	}
	return slotmonitor.OK
}

// addUnreadable records that this process cannot read PostgreSQL. A bridge that answers reports whether it is affected too.
func (s *Summary) addUnreadable(b *slotmonitor.Bridge) {
	s.raise(slotmonitor.Warn, "PostgreSQL cannot be read")
	if b == nil {
		s.raise(slotmonitor.Critical)
	}
}

func (s *Summary) addBridge(b *slotmonitor.Bridge) {
	if b == nil { // it may run on another machine
		s.raise(slotmonitor.Warn, "no bridge answers: start one, or give its address with --bridge")
		return
	}
	for _, p := range b.Problems {
		s.raise(slotmonitor.Critical, "the bridge cannot publish: "+p.What)
	}
	switch {
	case len(b.Problems) > 0:
	case b.Role == "starting":
		s.raise(slotmonitor.Warn, "the bridge is starting")
	case b.NATSDown != "":
		s.raise(slotmonitor.Critical, "the bridge is not connected to NATS")
	}
	for _, p := range b.Degraded {
		if p.What != pipeline.ProblemTables && p.What != relay.ProblemUnsent && (p.What != instance.ProblemParked || b.Parked == 0) {
			s.raise(slotmonitor.Warn, "the bridge works with a restriction: "+p.What)
		}
	}
	if b.Parked > 0 {
		s.raise(slotmonitor.Warn, slotmonitor.ParkedText(b.Parked, b.Waiting)+": tidegate parked list")
	}
}
