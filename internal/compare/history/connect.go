package history

import (
	"context"

	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ServerOf reads from a replication connection what Compare needs to know about the server.
func ServerOf(ctx context.Context, stream *slot.Stream, srv *slot.Server, name string) (*Server, error) {
	timelines, err := stream.History(ctx)
	if err != nil {
		return nil, err
	}
	sys := stream.System()
	s := &Server{
		Identity: publish.Identity{SystemID: sys.ID, DatabaseOID: srv.DatabaseOID, Database: sys.Database, Slot: name},
		Timeline: sys.Timeline, WALEnd: sys.WALEnd, History: timelines, NoSlot: srv.Slot == nil,
	}
	if srv.Slot != nil {
		s.Confirmed = srv.Slot.Confirmed
	}
	return s, nil
}
