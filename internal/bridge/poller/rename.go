package poller

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
)

// rename gives a new message id to a row whose own id another event has used, as ordered.Publisher.Rename does with a slot. A polled
// row has no WAL position, so the new id contains its row identity, which is the same for every instance. rename returns false if
// the row was not read by a batch, or was renamed before.
func rename(r *ordered.Row) bool {
	owner, ok := inflight.Of(r).Owner.(*row)
	if !ok || owner.requested || event.OwnMsgID(r.Msg.ID) != r.Msg.ID {
		return false
	}
	r.Msg.SetID(event.MsgIDAt(r.Msg.ID, event.Position{Commit: decoder.LSN(owner.rowIdentity)}))
	if r.First != nil {
		r.First.SetID(r.Msg.ID + event.LeftMark)
	}
	return true
}
