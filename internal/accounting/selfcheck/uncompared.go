package selfcheck

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
)

const doctorHint = "tidegate doctor checks the table, and prints a fix"

// logAgainAfter is how long no row must have been left out before the log reports the next ones.
const logAgainAfter = time.Hour

func positionOf(v records.Verified) tally.Position {
	return tally.Position{After: v.After, XID: v.Last.XID, At: v.Last.At.UnixMicro()}
}

// follow tells the tally from where the outboxes go on.
func (r *Round) follow(outboxes []*outbox) {
	for _, o := range outboxes {
		r.Tally.Follow(o.name, positionOf(o.record))
	}
}

// countUncompared passes the found rows of a pass to the tally. After the last pass, it returns how many stored rows were not compared.
func (r *Round) countUncompared(o *outbox) int64 {
	r.Tally.Found(o.name, o.rows.foundAt)
	if !o.done {
		return 0
	}
	defersAhead := o.scope.Column == o.table.CreatedName() && !o.table.CreatedWithoutZone() // see highestQuery
	return r.Tally.Shortfall(o.name, defersAhead)
}

// logUncompared logs that a round has missed stored rows, unless an earlier round has missed some within logAgainAfter. before is the
// record from before this shortfall was added.
func (r *Round) logUncompared(o *outbox, before records.Verified, shortfall int64) {
	if shortfall > 0 && o.cut.At.Sub(before.Uncompared.At) > logAgainAfter {
		r.Source.Log.Info("some stored rows were not compared", "table", o.name, "rows", shortfall, "column", o.scope.Column,
			"reason", "they sort before compared rows, or they or their messages were removed early", "hint", doctorHint)
	}
}

// logObstacle reports when an outbox stops being verified. before is the record without the present obstacle.
func (r *Round) logObstacle(o *outbox, before records.Verified) {
	wasVerified := before.Obstacle == "" && !before.Since.IsZero()
	if wasVerified && o.obstacle != "" {
		r.Source.Log.Warn("new rows are no longer verified", "table", o.name, "reason", o.obstacle,
			"detail", records.Verification{}.Because(o.obstacle).Why, "hint", doctorHint)
	}
}
