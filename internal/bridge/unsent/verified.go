package unsent

import (
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// verification returns what the record of continuous verification shows about an outbox. err is the error of reading it.
func (c *Counter) verification(o *source.Outbox, record source.Verified, err error) slotmonitor.Verification {
	shown := slotmonitor.Verification{Table: o.Table.Name}
	switch {
	case c.Source.Config.Slot.VerifyInterval == 0:
		return shown.Because(slotmonitor.VerifyOff)
	case o.Replayable() != nil:
		return shown.Because(slotmonitor.VerifyRowsDeleted)
	}
	coversFilter := outboxsql.Selection{Only: o.Table.Only}.Within(outboxsql.Selection{Only: record.Only})
	switch {
	case err != nil:
		shown.Reason = slotmonitor.VerifyFailed
		shown.Why = "the result cannot be read: " + err.Error()
		return shown
	case record.Obstacle != "":
		return shown.Because(record.Obstacle)
	case record.Since.IsZero() || !coversFilter:
		return shown.Because(slotmonitor.VerifyNotBegun)
	}
	shown.Rows = record.Found
	shown.Since, shown.UpTo = record.Since, record.UpTo
	if !record.Missing.IsZero() {
		return shown.Because(slotmonitor.VerifyMissing)
	}
	return shown.Because(record.Lapse)
}
