package poller

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
)

// rename gives a new message id to a row whose own id another event has used, as ordered.Publisher.Rename does with a slot. The row's
// stamp stands for its position, so every instance chooses the same id. It returns false if the row has no stamp, or was renamed before.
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
