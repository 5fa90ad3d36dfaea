package owner

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Contest is the note that a refused bridge leaves. It tells the owner, and outlives a restart of the refused bridge. It is the only
// thing that such a bridge writes, and it has no effect on the owner's work.
type Contest struct {
	Owner Server    `json:"owner"`
	Rival Server    `json:"rival"`
	At    time.Time `json:"at"`
}

// contestRecord describes the record of a Contest. After its step, a copy of the database that was refused before is not recognized.
func (g *Guard) contestRecord() kvrecord.Record[Contest] {
	key := parking.ContestKey(g.Source)
	return kvrecord.Record[Contest]{
		Key: key, Holds: "the record of the last bridge that was refused as another environment's",
		Step: "make sure that no bridge of this source leads to a copy of the database, and run: " + kvrecord.DeleteCommand(key),
	}
}

// Contest leaves the note. It replaces any earlier one, also a damaged one.
func (g *Guard) Contest(ctx context.Context, conn *publish.Conn, e *RivalError) error {
	record := g.contestRecord()
	_, version, err := record.Read(ctx, conn)
	if kvrecord.UnlessDamaged(err) != nil {
		return err
	}
	_, err = record.Write(ctx, slotlock.None, conn, Contest{e.Owner, e.Here, time.Now()}, version)
	return err
}

// LastContest returns the note. Its time is zero if there is none.
func (g *Guard) LastContest(ctx context.Context, conn *publish.Conn) (Contest, error) {
	c, _, err := g.contestRecord().Read(ctx, conn)
	return c, err
}

// IsCopy reports whether a server is the rival of this contest, and still has no right to the source of a checkpoint. Otherwise a
// waiting copy would take over at the owner's next restart. A server with a later timeline is a promoted standby.
func (c *Contest) IsCopy(here *Server, cp *publish.Checkpoint) bool {
	owner, _ := ServerOf(cp)
	ownerIsKnown := !owner.Started.IsZero() // otherwise the rival may have become the owner
	wasRefused := c.Rival.Is(here)
	wasPromoted := here.Timeline > owner.Timeline
	return ownerIsKnown && wasRefused && !owner.Is(here) && !wasPromoted
}

// ContestPrefix returns the prefix of the logical message with which a source tells the reader of a slot that it was refused. They need not
// share NATS. The message has the name of the source.
func ContestPrefix(slot string) string { return "tidegate.contest." + slot }
