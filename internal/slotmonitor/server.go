package slotmonitor

import "cmp"

// Server is what retains WAL beside the configured slot.
type Server struct {
	// Standby means that this is not the server whose slot the bridge reads.
	Standby bool `json:"standby,omitempty"`
	// Archiver is nil unless it fails.
	Archiver *Archiver `json:"failing_archiver,omitempty"`
	// ArchiverUnknown says why a stall of the archiver can be neither seen nor ruled out, or is "".
	ArchiverUnknown string `json:"archiver_unknown,omitempty"`
	// OtherSlots has no temporary slots.
	OtherSlots []Report `json:"other_slots,omitempty"`
}

const archiverUnlisted = "only a role with pg_monitor may list the segments that wait for the archiver"

// TakeArchiver takes over the stall that a bridge reports, if s cannot tell. The bridge may have watched for longer. Either may be nil.
func (s *Server) TakeArchiver(ofBridge *Server) {
	if s != nil && s.ArchiverUnknown != "" && ofBridge != nil && ofBridge.Archiver != nil {
		s.Archiver, s.ArchiverUnknown = ofBridge.Archiver, ""
	}
}

// serverOf returns the state of a server whose view has been remembered.
func (w *watcher) serverOf(v *View) *Server {
	server := &Server{Standby: v.Standby, Archiver: cmp.Or(v.Archiver, w.archiving.stalled(v, w.Limits.WALLimit))}
	if server.Archiver == nil && v.Archiving.mayHideStall(v, w.Limits.WALLimit) {
		server.ArchiverUnknown = archiverUnlisted
	}
	for i := range v.Slots {
		if s := &v.Slots[i]; s.Name != w.Slot && !s.Temporary {
			server.OtherSlots = append(server.OtherSlots, w.rate(v, s.Name, nil))
		}
	}
	return server
}

// rate returns the report on a slot, without what needs further queries: spill files, backlog and drift.
func (w *watcher) rate(v *View, name string, bridge *Bridge) Report {
	r := w.measure(v, v.Slot(name), name)
	w.setLevelAndCauses(&r, v, v.Slot(name), bridge, "")
	return r
}

// Series makes reports from views that its caller reads.
type Series struct{ w *watcher }

// NewSeries returns a Series without a history. It needs only Slot and Limits.
func NewSeries(o Options) Series { return Series{newWatcher(o)} }

// Add takes the next view, and returns the state of the configured slot and of its server.
func (s Series) Add(v *View, bridge *Bridge) (Report, *Server) {
	s.w.remember(v)
	return s.w.rate(v, s.w.Slot, bridge), s.w.serverOf(v)
}
