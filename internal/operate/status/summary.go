package status

import (
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Summary is the worst level of all findings, and the reasons why it is not ok.
type Summary struct {
	Level   slotmonitor.Level    `json:"level"`
	Reasons []string             `json:"reasons,omitempty"`
	Unsent  []slotmonitor.Unsent `json:"unsent,omitempty"`
	Skipped []slotmonitor.Unsent `json:"skipped,omitempty"` // by a recent first start; they are no finding
	// Uncounted has a sentence for each outbox whose part of Unsent is unknown or out of date.
	Uncounted []string `json:"uncounted,omitempty"`
	// LeftOut lists the outboxes whose filter leaves rows out. It does not affect Level.
	LeftOut []LeftOut `json:"left_out,omitempty"`
	// Locks lists the lasting locks on outboxes. They affect Level only with polling.
	Locks pgsession.TableLocks `json:"locks,omitempty"`
	// Verified is the evidence of continuous verification. Its absence is no finding.
	Verified []records.Verification `json:"verified,omitempty"`
	// Consumers is what an active bridge last saw of them. It does not affect Level.
	Consumers *consumers.Digest `json:"consumers,omitempty"`
	// Server has what retains WAL beside the source's slot.
	Server *slotmonitor.Server `json:"server,omitempty"`
	// ParkedUnknown says why the bridge's numbers of parked rows mean nothing.
	ParkedUnknown string `json:"parked_unknown,omitempty"`

	// Facts is what the summary was judged from.
	Facts condition.Facts `json:"-"`
}

// summarize judges the facts.
func (s *Summary) summarize() {
	s.Facts.Now = time.Now()
	s.Facts.Limits = bridgestatus.MonitorOptions(s.Facts.Config, nil).Limits
	s.Facts.Server = s.Server
	s.Unsent = s.Facts.Unsent
	s.Locks = s.Facts.Locks
	s.ParkedUnknown = s.Facts.ParkedUnknown

	levels := slotmonitor.Levels()
	s.Level = slotmonitor.OK
	for _, f := range condition.Judge(&s.Facts) {
		if slices.Index(levels, f.Level) > slices.Index(levels, s.Level) {
			s.Level = f.Level
		}
		s.Reasons = append(s.Reasons, f.Reasons...)
	}
}
