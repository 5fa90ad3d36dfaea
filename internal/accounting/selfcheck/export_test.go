package selfcheck

import (
	"context"

	"github.com/tidegate-cdc/tidegate/publish"
)

// PassWithoutBridge runs the first pass of a round for one outbox, and waits for no slot. It calls beforeSave unless that is nil.
func (r *Round) PassWithoutBridge(ctx context.Context, most int, beforeSave func()) error {
	r.confirmed = &publish.Checkpoint{}
	outboxes := r.cut(ctx, r.confirmed)
	if len(outboxes) == 0 {
		return nil
	}

	o := outboxes[0]
	if err := r.readRows(ctx, o, most); err != nil {
		return err
	}
	if err := r.excuse(ctx, outboxes); err != nil {
		return err
	}
	if err := r.search(ctx, o.stream, outboxes); err != nil {
		return err
	}
	if beforeSave != nil {
		beforeSave()
	}
	return r.save(ctx, o)
}
