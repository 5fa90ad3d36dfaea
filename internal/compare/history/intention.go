package history

import "github.com/tidegate-cdc/tidegate/publish"

// IsIntention reports whether a checkpoint, which may be nil, only announces a first start. That start has published nothing, because it
// names its slot in the checkpoint before it sends a row. It may have created the slot.
func IsIntention(cp *publish.Checkpoint) bool {
	return cp != nil && cp.Phase != "" && cp.Identity == (publish.Identity{})
}

// UnlessRefused returns cp, or nil if it is the intention of a first start that has got no slot.
func UnlessRefused(cp *publish.Checkpoint, hasSlot bool) *publish.Checkpoint {
	if IsIntention(cp) && !hasSlot {
		return nil
	}
	return cp
}
