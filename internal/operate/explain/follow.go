package explain

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/publish"
)

// follow adds what the consumers have made of the row's message.
func (e *Explanation) follow(ctx context.Context, r *consumers.Reader, conn *publish.Conn, msgID string) {
	if err := e.findLeft(ctx, conn, r.Source.Outbox(e.Table), msgID); err != nil {
		e.Notes = append(e.Notes, "cannot search for a left message: "+err.Error())
	}
	if found, ok := e.consumed(msgID); ok {
		fates, unseen := r.Follow(ctx, conn, e.Stream, []consumers.Event{found})
		e.Consumers, e.Unseen = fates[0], unseen
	}
}

// consumed returns the message that consumers are asked about: see followed. ok is false if no consumer can have got the row.
func (e *Explanation) consumed(msgID string) (found consumers.Event, ok bool) {
	if len(e.Copies) == 0 {
		mayBeSent := e.State == StateGone || e.State == StateNotSearched
		found = consumers.Event{ID: cmp.Or(msgID, e.MsgID), NotSearched: e.State == StateNotSearched}
		return found, mayBeSent && found.ID != ""
	}
	found = consumerEvent(e.followed(msgID))
	if e.StoredLeft != nil {
		found.Left = new(consumerEvent(e.StoredLeft))
	}
	return found, true
}

// followed returns the copy with msgID, which may be "", or else the row's first. For a key of a published table, it is the newest.
// Copies must not be empty.
func (e *Explanation) followed(msgID string) *publish.Message {
	m := e.Copies[0]
	if i := slices.IndexFunc(e.Copies, func(c *publish.Message) bool { return c.MsgID() == msgID }); i >= 0 {
		m = e.Copies[i]
	} else if e.IsKey {
		m = slices.MaxFunc(e.Copies, func(a, b *publish.Message) int { return cmp.Compare(a.Seq, b.Seq) })
	}
	return m
}

func consumerEvent(m *publish.Message) consumers.Event {
	return consumers.Event{Subject: m.Subject, ID: m.MsgID(), Seq: m.Seq, At: m.At}
}
