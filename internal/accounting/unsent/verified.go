package unsent

import (
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// verification turns an outbox's record of verification into what tidegate status shows: how many rows were found, or why they are not
// verified. err is the error of reading the record.
func (c *Counter) verification(o *source.Outbox, record records.Verified, err error) records.Verification {
	shown := records.Verification{Table: o.Table.Name}
	switch {
	case c.Source.Config.Slot.VerifyInterval == 0:
		return shown.Because(records.VerifyOff)
	case o.Replayable() != nil:
		return shown.Because(records.VerifyRowsDeleted)
	}
	shown.NotCompared, shown.NotComparedAt = record.Uncompared.Rows, record.Uncompared.At
	coversFilter := outboxsql.Selection{Only: o.Table.Only}.Within(outboxsql.Selection{Only: record.Only})
	switch {
	case err != nil:
		shown.Reason = records.VerifyFailed
		shown.Why = "the result cannot be read: " + records.VerifyFailure(err)
		return shown
	case record.Obstacle != "":
		shown.UpTo = record.UpTo // lets an alert tell an outbox that was verified once from one that never was
		return shown.Because(record.Obstacle)
	case record.Since.IsZero() || !coversFilter:
		return shown.Because(records.VerifyNotBegun)
	}
	shown.Rows = record.Found
	shown.Since, shown.UpTo = record.Since, record.UpTo
	if !record.Missing.IsZero() {
		return shown.Because(records.VerifyMissing)
	}
	return shown.Because(record.Lapse)
}
