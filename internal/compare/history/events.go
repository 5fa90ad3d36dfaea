package history

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Event is a stored event as reports list it. It leaves out the headers, because after a restore there may be millions of events.
type Event struct {
	Stream      string    `json:"stream"`
	Seq         uint64    `json:"seq"`
	Subject     string    `json:"subject"`
	MsgID       string    `json:"msg_id"`
	Position    string    `json:"position"`
	CommittedAt time.Time `json:"committed_at,omitzero"`
}

// LackedEvents returns the events of a source that the streams hold and the server does not have, in the order of each stream.
// The result is never nil.
func (s *Server) LackedEvents(ctx context.Context, source string, streams []*publish.Stream) ([]Event, error) {
	events := []Event{}
	isLacked := func(p event.Position) bool { return s.Lacks(p) != "" }
	for _, st := range streams {
		if st.Name == publish.ParkedStream { // parked rows are not published events
			continue
		}
		state, err := st.Info(ctx)
		if err != nil {
			return nil, err
		}
		from, err := Before(ctx, st, state, source, isLacked)
		if err != nil {
			return nil, err
		}
		for m, err := range st.Read(ctx, from, state.Last) {
			if err != nil {
				return nil, err
			}
			if _, ok := m.ID(source); ok && isLacked(m.Position()) {
				events = append(events, Event{m.Stream, m.Seq, m.Subject, m.MsgID(), m.Position().String(), m.CommittedAt()})
			}
		}
	}
	return events, nil
}

const (
	// firstWindow is how many stream sequences Before reads first, from the end of the stream.
	firstWindow = 1 << 15
	// unordered is how many events of a source may be stored between two that are out of position order.
	unordered = 1 << 14
)

// Before returns a stream sequence. Every event of the source for whose position beyond returns true is stored after it. If there
// is no such event, it is the stream's last sequence. Before reads the end of the stream, and more of it until enough other events
// precede the first such event. It misses none as long as only messages that were in flight together are out of position order.
func Before(ctx context.Context, st *publish.Stream, state publish.State, source string, beyond func(event.Position) bool) (uint64, error) {
	for window := uint64(firstWindow); ; window *= 4 {
		after := state.Last - min(state.Last, window)
		seq := state.Last
		settled := 0 // events in front of the first that is beyond
		for m, err := range st.Read(ctx, after, state.Last) {
			if err != nil {
				return 0, err
			}
			if _, ours := m.ID(source); !ours {
				continue
			}
			// The rows of a first copy have no position, but they come before all events that have one.
			if m.Position().IsZero() && m.Header.Get(event.HeaderLate) != event.LateInitial {
				continue
			}
			if !m.Position().IsZero() && beyond(m.Position()) {
				seq = m.Seq - 1
				break
			}
			settled++
		}
		if settled >= unordered || after == 0 || after < state.First {
			return seq, nil
		}
	}
}
