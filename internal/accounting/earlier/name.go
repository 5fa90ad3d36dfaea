package earlier

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// SourceNameError reports that the slot was published under another source name. source.name defaults to the name of the
// database, so renaming the database changes every message id, and all events would be stored again.
type SourceNameError struct {
	Name, Former string
	Slot         publish.Identity
}

func (e *SourceNameError) Error() string {
	return fmt.Sprintf("start source %q for the first time: its slot was already published as source %q (%s)", e.Name, e.Former, e.Slot)
}

// Hint tells the operator how to keep the message ids after a rename, how to run on a copy of the database, and how to accept new ids.
func (e *SourceNameError) Hint() string {
	return fmt.Sprintf("if the database was renamed, set source: {name: %s}; if it is a copy of that database, set another slot.name. "+
		"To go on with other message ids, first run tidegate remove with the former name", e.Former)
}

// CheckName returns an *exitcode.Error with a *SourceNameError if the slot was published under another source name.
func (s Search) CheckName(ctx context.Context, here publish.Identity) error {
	cp, err := s.conn.CheckpointOf(ctx, here)
	if err != nil || cp == nil || cp.Source == s.sourceName() {
		return errorpolicy.FromNATS(err)
	}
	renamed := &SourceNameError{Name: s.sourceName(), Former: cp.Source, Slot: cp.Identity}
	return &exitcode.Error{Code: exitcode.Usage, Err: renamed, Hint: renamed.Hint()}
}
