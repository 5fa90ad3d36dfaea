package explain

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/publish"
)

// follow adds what the consumers have made of the row's message. For a key of a published table, that is its newest one.
func (x *Explanation) follow(ctx context.Context, r *consumers.Reader, conn *publish.Conn) {
	e := consumers.Event{Stream: x.Stream, ID: x.MsgID}
	switch {
	case len(x.Copies) > 0:
		m := x.Copies[0]
		if x.IsKey {
			m = slices.MaxFunc(x.Copies, func(a, b *publish.Message) int { return cmp.Compare(a.Seq, b.Seq) })
		}
		e = consumers.Event{Stream: m.Stream, Subject: m.Subject, ID: m.MsgID(), Seq: m.Seq, At: m.At}
	case x.State != StateGone || x.MsgID == "":
		return
	}
	x.Consumers, x.Unseen = r.Follow(ctx, conn, e)
}
