package bucket

import (
	"context"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// StoredRows finds the rows of a repair's request that their stream has stored since the command compared it. A request outlives its
// command, so a replay may have published them long before, and the duplicate window no longer stops them.
//
// A session has one, and passes it each request to publish. The zero value is ready for use. One goroutine may use it at a time.
type StoredRows struct {
	request *parking.Request
	// search has the keys of the request that have no message so far, and stored the others.
	search missing.Search[bool]
	stored map[string]bool
	// unread is the part of the stream that is still to be searched. It is nil until that is known.
	unread *sequences
	// overtaken is set if the search has met a message that may belong to a later request of the same command.
	overtaken bool
	// earlier holds what the searches for the command's requests have read, by stream.
	earlier map[string]*searched
}

// sequences holds the stream sequences in (after, last].
type sequences struct{ after, last uint64 }

// Find searches the stream for the rows of a request, unless it has done so. After an error, the next call continues where it stopped.
// No replay or initial copy may be under way.
func (s *StoredRows) Find(ctx context.Context, res *instance.Resources, r *parking.Request) error {
	outbox := res.Source.Outbox(r.Table)
	if !r.IsRepair() || outbox == nil {
		*s = StoredRows{}
		return nil
	}
	if s.request != r {
		s.begin(res.Config.Source.Name, r)
	}
	if s.unread == nil {
		unread, err := storedSince(ctx, res.Conn, outbox.Stream, r.Compared)
		if err != nil {
			return err
		}
		s.unread = unread
		s.skipSearched(outbox.Stream.Name)
	}
	if s.isComplete() {
		return nil
	}

	earlier := s.earlier[outbox.Stream.Name]
	for m, err := range outbox.Stream.Read(ctx, s.unread.after, s.unread.last) {
		if err != nil {
			return err
		}
		s.take(m, earlier)
		s.unread.after = m.Seq
	}
	s.unread.after = s.unread.last
	earlier.part.last = max(earlier.part.last, s.unread.last)
	return nil
}

// skipSearched leaves out the beginning of s.unread if an earlier search shows that it has no row of the request.
func (s *StoredRows) skipSearched(stream string) {
	earlier := s.earlier[stream]
	sameComparison := earlier != nil && earlier.compared.Equal(s.request.Compared)
	if !sameComparison || earlier.part.after != s.unread.after || earlier.part.last > s.unread.last {
		earlier = newSearched(s.unread.after, s.request.Compared)
		s.earlier[stream] = earlier
	}
	if earlier.rulesOut(s.request) {
		s.unread.after = earlier.part.last
	}
	earlier.unlisted[s.request.Table] = true // the repair's own messages would fill the list
}

// begin replaces the request. If the search for the command's previous request has shown that no other process publishes its rows,
// there is nothing to search. Otherwise each request of a large repair would read the messages of all earlier ones.
func (s *StoredRows) begin(source string, r *parking.Request) {
	needless := s.isComplete() && !s.overtaken && r.Follows(s.request)
	earlier := s.earlier
	if s.request == nil || !s.request.More {
		earlier = map[string]*searched{}
	}
	*s = StoredRows{request: r, earlier: earlier}
	if needless {
		s.unread = &sequences{}
		return
	}
	keys := make(map[string]bool, len(r.Keys))
	for _, key := range r.Keys {
		keys[key] = true
	}
	s.stored = map[string]bool{}
	s.search = missing.Search[bool]{Source: source, Unfound: map[string]map[string]bool{r.Table: keys}, CountsRedeliveries: false}
}

func (s *StoredRows) isComplete() bool { return s.unread != nil && s.unread.after >= s.unread.last }

// storedSince returns the part of a stream that a comparison has not seen. That is all of it if compared is nil, or if the stream does not
// hold that message any more: it may have been recreated or restored, and have used the same sequences again.
func storedSince(ctx context.Context, conn *publish.Conn, stream *publish.Stream, compared *parking.StreamEnd) (*sequences, error) {
	state, err := stream.Info(ctx)
	if err != nil {
		return nil, err
	}
	unseen := &sequences{after: max(state.First, 1) - 1, last: state.Last}
	if compared == nil || compared.Seq <= unseen.after {
		return unseen, nil
	}
	m, err := conn.Message(ctx, stream.Name, compared.Seq)
	if m != nil && m.At.Equal(compared.StoredAt) {
		unseen.after = compared.Seq
	}
	return unseen, err
}

// take counts a message as a comparison does: a redelivery is not the row's own message.
func (s *StoredRows) take(m *publish.Message, earlier *searched) {
	id, ofRow, struck := s.search.Take(m)
	if !ofRow {
		return
	}
	if struck {
		s.stored[id.Key] = true
	}

	// A message that is not late is a new event, and a repair's is from an earlier request.
	late, compared := m.Header.Get(event.HeaderLate), s.request.Compared
	isFromReplay := late != "" && late != event.LateRepair
	earlier.add(&id, isFromReplay)
	if id.Table == s.request.Table && isFromReplay && compared != nil && m.At.After(compared.StoredAt) {
		s.overtaken = true
	}
}

// Skip sets Done on the rows that Find has found. rows is a result of ReadRequested for the same request.
func (s *StoredRows) Skip(rows []*inflight.Row) {
	for _, r := range rows {
		if r != nil && s.stored[string(r.Event.Key)] {
			r.Pub.Done, r.Unpublishable = true, nil
		}
	}
}
