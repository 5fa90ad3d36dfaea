package selfcheck

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
)

const doctorHint = "tidegate doctor checks the table, and prints a fix"

// logAgainAfter limits the log about rows that were not compared. A shortfall is logged only if there was none for this long before
// it.
const logAgainAfter = time.Hour

func positionOf(v records.Verified) tally.Position {
	return tally.Position{After: v.After, XID: v.Last.XID, At: v.Last.At.UnixMicro()}
}

// follow tells the tally how far verification has come in each outbox. If that is not where this process has left it, another one may have
// compared rows meanwhile, and the tally's counts start again: see tally.Tally.Follow.
func (r *Round) follow(outboxes []*outbox) {
	for _, o := range outboxes {
		r.Tally.Follow(o.name, positionOf(o.record))
	}
}

// countUncompared tells the tally which messages a pass has found. After the round's last pass, it returns how many rows the bridge
// has stored that no round has compared. After an earlier pass it returns 0.
func (r *Round) countUncompared(o *outbox) int64 {
	r.Tally.Found(o.name, o.rows.foundAt)
	if !o.done {
		return 0
	}
	// If new rows are found by created_at, those that are dated in the future are left for a later round (see highestQuery). They must not
	// count as missed now.
	defersAhead := o.scope.Column == o.table.CreatedName() && !o.table.Times().CreatedWithoutZone()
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

// logObstacle logs a warning if an outbox that was being verified cannot be verified any more. before is its record from before this
// round.
func (r *Round) logObstacle(o *outbox, before records.Verified) {
	wasVerified := before.Obstacle == "" && !before.Since.IsZero()
	if wasVerified && o.obstacle != "" {
		r.Source.Log.Warn("new rows are no longer verified", "table", o.name, "reason", o.obstacle,
			"detail", records.Verification{}.Because(o.obstacle).Why, "hint", doctorHint)
	}
}
