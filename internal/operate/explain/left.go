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
func (e *Explanation) findLeft(ctx context.Context, conn *publish.Conn, o *source.Outbox, msgID string) error {
	if len(e.Copies) == 0 || !o.RoutesByPlace() {
		return nil
	}
	stream, err := conn.OpenStream(ctx, e.Stream, []string{">"})
	if err != nil {
		return err
	}
	stream.ReadOnly([]string{">"})

	own := e.followed(msgID)
	id, span := leftID(own), uint64(leftSearch)
	if isUnpublished(e.Parked) {
		span = blockedSearch
	}
	for m, err := range stream.Read(ctx, own.Seq-min(own.Seq, span), own.Seq) {
		if err != nil {
			return err
		}
		if event.OwnMsgID(m.MsgID()) == id {
			e.StoredLeft = m
		}
	}
	return nil
}

// Stored returns Copies with StoredLeft, in the order of the stream.
func (e *Explanation) Stored() []*publish.Message {
	if e.StoredLeft == nil {
		return e.Copies
	}
	next := slices.IndexFunc(e.Copies, func(m *publish.Message) bool { return m.Seq > e.StoredLeft.Seq })
	return slices.Insert(slices.Clone(e.Copies), max(next, 0), e.StoredLeft)
}
