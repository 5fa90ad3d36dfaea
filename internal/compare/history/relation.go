package history

import (
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Relation is how a checkpoint relates to a database and its slot.
type Relation int

// The relations. The checkpoint belongs to the slot in the first four.
const (
	Same      Relation = iota
	Renamed            // only the name of the database differs
	SlotAhead          // the slot is confirmed beyond the checkpoint
	Diverged           // the database lacks transactions that were published

	OtherSlot     // it belongs to another slot of this database
	OtherDatabase // or to another database
	Unnamed       // there is no checkpoint, or the first start has not written the slot's identity into it yet
)

// Relate decides how a checkpoint, which may be nil, relates to a server. It is the only function that compares their identities. It does
// not compare what s leaves out: the system identifier, which not every role may read, and without a timeline the positions.
//
// A database with another name is taken for the renamed one only if it has the slot. A copy that was restored from a backup has the
// identifiers of its original, but no slot. It must not be told that its slot was dropped, because a replay would then publish it as the original.
// The relation of such a copy is OtherSlot.
func Relate(cp *publish.Checkpoint, s *Server) Relation {
	if cp == nil || cp.Identity.DatabaseOID == 0 {
		return Unnamed
	}
	known, here := cp.Identity, s.Identity
	if here.SystemID == "" {
		here.SystemID = known.SystemID
	}
	renamed := known.Database != here.Database
	switch {
	case !known.SameDatabase(here):
		return OtherDatabase
	case known.Slot != here.Slot, renamed && s.NoSlot:
		return OtherSlot
	case s.Timeline != 0 && s.Lacks(cp.Position) != "":
		return Diverged
	case s.Timeline != 0 && cp.Confirmable < s.Confirmed:
		return SlotAhead
	case renamed:
		return Renamed
	}
	return Same
}

// OfSlot reports whether the checkpoint belongs to the slot.
func (r Relation) OfSlot() bool { return r <= Diverged }

// OfDatabase reports whether the checkpoint's positions are those of the database.
func (r Relation) OfDatabase() bool { return r <= OtherSlot }

// Foreign reports whether the checkpoint names another slot or database.
func (r Relation) Foreign() bool { return r == OtherSlot || r == OtherDatabase }

// Named returns what SQL alone shows of a server: the identity of a slot, and whether it exists.
func Named(srv *slot.Server, name string) *Server {
	return &Server{Identity: publish.Identity{SystemID: srv.SystemID, DatabaseOID: srv.DatabaseOID, Database: srv.Database, Slot: name}, NoSlot: srv.Slot == nil}
}

// HasLeftSlot reports whether a checkpoint, which may be nil, proves that the slot in another database is the source's own: the source
// was published from that database, under the name that this one has now. A slot that a process holds is never taken for that.
func HasLeftSlot(cp *publish.Checkpoint, srv *slot.Server, name string) bool {
	if cp == nil || srv.Slot == nil || srv.Slot.ActivePID != 0 || srv.Slot.DatabaseOID == srv.DatabaseOID {
		return false
	}
	former := Named(srv, name)
	former.Identity.DatabaseOID = srv.Slot.DatabaseOID
	return Relate(cp, former) == Same
}
