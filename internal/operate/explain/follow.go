package explain

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/publish"
)

// follow adds what the consumers have made of the row's message.
func (x *Explanation) follow(ctx context.Context, r *consumers.Reader, conn *publish.Conn, msgID string) {
	if err := x.findLeft(ctx, conn, r.Source.Outbox(x.Table), msgID); err != nil {
		x.Notes = append(x.Notes, "cannot search for a left message: "+err.Error())
	}
	if e, ok := x.consumed(msgID); ok {
		fates, unseen := r.Follow(ctx, conn, x.Stream, []consumers.Event{e})
		x.Consumers, x.Unseen = fates[0], unseen
	}
}

// consumed returns the message that consumers are asked about: see followed. ok is false if no consumer can have got the row.
func (x *Explanation) consumed(msgID string) (e consumers.Event, ok bool) {
	if len(x.Copies) == 0 {
		mayBeSent := x.State == StateGone || x.State == StateNotSearched
		e = consumers.Event{ID: cmp.Or(msgID, x.MsgID), NotSearched: x.State == StateNotSearched}
		return e, mayBeSent && e.ID != ""
	}
	e = consumerEvent(x.followed(msgID))
	if x.StoredLeft != nil {
		e.Left = new(consumerEvent(x.StoredLeft))
	}
	return e, true
}

// followed returns the copy with msgID, which may be "", or else the row's first. For a key of a published table, it is the newest.
// Copies must not be empty.
func (x *Explanation) followed(msgID string) *publish.Message {
	m := x.Copies[0]
	if i := slices.IndexFunc(x.Copies, func(c *publish.Message) bool { return c.MsgID() == msgID }); i >= 0 {
		m = x.Copies[i]
	} else if x.IsKey {
		m = slices.MaxFunc(x.Copies, func(a, b *publish.Message) int { return cmp.Compare(a.Seq, b.Seq) })
	}
	return m
}

func consumerEvent(m *publish.Message) consumers.Event {
	return consumers.Event{Subject: m.Subject, ID: m.MsgID(), Seq: m.Seq, At: m.At}
}
