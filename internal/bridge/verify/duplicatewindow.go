package verify

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A stream remembers the ids of removed messages for its duplicate window, and refuses their rows until then. The bridge that meets this may be
// another process, and its answer does not say so. So a command reads from the stream whether that can be why its request stands still.

// stalledAfter is how long a request must stand still before that needs a reason. An idle bridge looks for requests every two seconds.
const stalledAfter = 3 * time.Second

// showDuplicateWindow shows how much longer the stream of the last request may refuse its rows, and reports whether it may. The request
// was written before requested. If the stream cannot be read, it shows nothing.
func (p *publisher) showDuplicateWindow(ctx context.Context, requested time.Time) bool {
	v := p.verifier
	o := v.Source.Outbox(p.last.Table)
	if o == nil || !p.last.IsRepair() { // a redelivery has new ids
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, bridgeCheckEvery)
	defer cancel()
	stream, err := v.conn.OpenStream(ctx, o.StreamName, v.Source.Subjects(o.StreamName))
	if err != nil {
		return false
	}
	state, err := stream.Info(ctx)
	if err != nil {
		return false
	}

	wait := instance.DuplicateWait{Stream: o.StreamName, Until: removedUpTo(state, requested).Add(stream.DuplicateWindow)}
	line := wait.Describe()
	if line != "" {
		p.show(line)
	}
	return line != ""
}

// removedUpTo returns the latest time at which a message may have been stored that a stream had removed before a request. It is zero if the
// stream has removed none.
func removedUpTo(state publish.State, requested time.Time) time.Time {
	var stored time.Time
	switch {
	case state.Messages == 0 || state.Deleted > 0:
		stored = state.LastAt
	case state.First > 1:
		stored = state.FirstAt
	}
	if stored.After(requested) {
		return requested
	}
	return stored
}
