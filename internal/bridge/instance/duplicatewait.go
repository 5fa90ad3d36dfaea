package instance

import (
	"fmt"
	"time"
)

// DuplicateWait is the time for which a stream may refuse the rows of lost messages, because it remembers their ids.
type DuplicateWait struct {
	Stream string
	Until  time.Time
}

// Describe returns the progress line of a command that waits for these rows, or "" once the time has passed. w may be nil.
func (w *DuplicateWait) Describe() string {
	if w == nil {
		return ""
	}
	left := time.Until(w.Until).Round(time.Second)
	if left <= 0 {
		return ""
	}
	return fmt.Sprintf("waiting up to %v for the duplicate window: stream %s may still know the ids of lost messages", left, w.Stream)
}
