package inboxes

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// forgetSQL checks the heartbeat again, because an instance may have started meanwhile.
const forgetSQL = `WITH reader AS (DELETE FROM tidegate_inbox.reader WHERE consumer = $1 AND NOT ` + receiver.RunningSQL + ` RETURNING consumer),
		parked AS (DELETE FROM tidegate_inbox.parked WHERE consumer IN (TABLE reader) RETURNING 1)
	SELECT EXISTS (TABLE reader), (SELECT count(*) FROM parked)`

// Forget deletes the position and the parked events of a stopped inbox, and returns the number of these events. It keeps the processed ids,
// so an instance that starts after all applies nothing twice. If an instance has started since Open, it deletes nothing, sets Running, and returns
// the error of RequireStopped.
func (in *Inbox) Forget(ctx context.Context) (discarded int64, err error) {
	var stopped bool
	if err := in.pool.QueryRow(ctx, forgetSQL, in.Name).Scan(&stopped, &discarded); err != nil {
		return 0, in.explain(err, "forget")
	}
	in.Running = !stopped
	return discarded, in.RequireStopped()
}

// SeenByBridge reports whether the source's role is known to find the inbox in the source's database, which is the only place where
// a bridge looks. Call it before Forget, which removes what it looks for. An error counts as false, which only causes a note about alerts.
func (in *Inbox) SeenByBridge(ctx context.Context) bool {
	seen, err := Open(ctx, &consumers.Reader{Source: in.reader.Source}, in.Name)
	if err != nil {
		return false
	}
	defer seen.Close()
	return seen.Stream == in.Stream
}

// RequireStopped returns an error if an instance was active when Running was last read.
func (in *Inbox) RequireStopped() error {
	if !in.Running {
		return nil
	}

	state := "running"
	if in.Wait != nil {
		state += ", and " + in.Wait.Problem
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("consumer %q is %s; nothing was changed", in.Name, state),
		Hint: "stop all of its instances first",
	}
}
