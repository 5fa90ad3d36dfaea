package parking

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Outcome is the result of a request to retry, discard or forget rows.
type Outcome struct {
	// Answered is false if no bridge has finished the request yet. The running or the next one will.
	Answered bool
	// Refused holds why rows were refused, by their number (Row.Queue).
	Refused map[uint64]string
}

// Resolve asks the bridge to retry, discard or forget rows, and waits at most timeout for its answer.
func Resolve(ctx context.Context, c *publish.Conn, source string, action Action, rows []*Row, timeout time.Duration) (*Outcome, error) {
	refs := make([]Ref, len(rows))
	for i, r := range rows {
		refs[i] = r.Ref()
	}
	requests, err := Ask(ctx, c, source, action, refs)
	if err != nil {
		return nil, err
	}
	out := &Outcome{Refused: map[uint64]string{}}
	if out.Answered, err = waitForAll(ctx, requests, timeout); err != nil {
		return nil, fmt.Errorf("the request is stored, but its answer cannot be read: %w", err)
	}
	for i, r := range rows {
		if why := requests[i/RowsOfRequest].Refused[i%RowsOfRequest]; why != "" {
			out.Refused[r.Queue] = r.Short(why)
		}
	}
	return out, nil
}

// waitForAll reports whether all requests were answered within the timeout.
// With a timeout of 0 it does not look. The end of the timeout is no error, but that of ctx is.
func waitForAll(ctx context.Context, requests []*Asked, timeout time.Duration) (bool, error) {
	if timeout == 0 {
		return false, nil
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, r := range requests {
		err := r.Wait(bounded, nil)
		if err != nil && ctx.Err() == nil && bounded.Err() != nil {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}
