package explain

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// leftSearch is how many stream sequences before a row's message are searched for its left message. The two are sent one after the other.
const leftSearch = 20_000

// leftID returns the id of the left message that belongs to m, in the form of event.OwnMsgID.
func leftID(m *publish.Message) string { return event.OwnMsgID(m.MsgID()) + event.LeftMark }

// findLeft sets StoredLeft. Only the stream knows its subject, because the previous place may have come from the WAL. msgID is as in followed.
func (x *Explanation) findLeft(ctx context.Context, conn *publish.Conn, o *source.Outbox, msgID string) error {
	if len(x.Copies) == 0 || !o.RoutesByPlace() {
		return nil
	}
	stream, err := conn.OpenStream(ctx, x.Stream, []string{">"})
	if err != nil {
		return err
	}
	stream.ReadOnly([]string{">"})

	own := x.followed(msgID)
	id, span := leftID(own), uint64(leftSearch)
	if isUnpublished(x.Parked) {
		span = blockedSearch
	}
	for m, err := range stream.Read(ctx, own.Seq-min(own.Seq, span), own.Seq) {
		if err != nil {
			return err
		}
		if event.OwnMsgID(m.MsgID()) == id {
			x.StoredLeft = m
		}
	}
	return nil
}

// Stored returns Copies with StoredLeft, in the order of the stream.
func (x *Explanation) Stored() []*publish.Message {
	if x.StoredLeft == nil {
		return x.Copies
	}
	next := slices.IndexFunc(x.Copies, func(m *publish.Message) bool { return m.Seq > x.StoredLeft.Seq })
	return slices.Insert(slices.Clone(x.Copies), max(next, 0), x.StoredLeft)
}
