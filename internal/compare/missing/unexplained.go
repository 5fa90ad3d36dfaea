package missing

import (
	"fmt"

	"github.com/tidegate-cdc/tidegate/publish"
)

// noteUnexplainedRows sets Counts.Suspect for each table whose rows of unknown age cannot all be skipped or expired.
func (r *run) noteUnexplainedRows() {
	for i, s := range r.found.sides {
		if counts := &r.found.Tables[i]; counts.UnknownAge > 0 && !s.keepsOnlyNewest() && !s.RemovesConsumed() {
			counts.Suspect = r.evidenceOfLoss(s, s.stream.State, counts.UnknownAge-counts.Unproven)
		}
	}
}

// evidenceOfLoss returns why some of n rows without a message seem to be lost, or "".
// Each row that the first start has skipped, and each message that the stream has removed, explains one row. If an unknown number of rows was
// left out, n proves nothing.
func (r *run) evidenceOfLoss(s *side, state publish.State, n int64) string {
	if state.Deleted > 0 {
		return "single messages were deleted from stream " + s.Stream.Name
	}
	skipped := s.Boundary.Skipped
	skippedUnknown := skipped.More || (r.FromFirstMessage && skipped.At.IsZero())
	othersLeftOut := !r.Dismissed.IsZero() || !s.As.Moved.IsZero()
	explained := int64(skipped.Rows) + int64(max(state.First, 1)-1)
	if skippedUnknown || othersLeftOut || n <= explained {
		return ""
	}
	return fmt.Sprintf("the first start and the limits of stream %s explain only %d of them", s.Stream.Name, explained)
}
