package instance

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
)

// ProbeJetStream is natsfault.Probe on the latest connection. It is safe for concurrent use, like the other methods of this file.
func (r *Resources) ProbeJetStream(ctx context.Context, streams []string) natsfault.Fault {
	conn := r.dialed.Load()
	if conn == nil {
		return natsfault.Unanswered
	}
	return natsfault.Probe(ctx, conn.JetStream(), streams)
}

// SetJetStreamFault records what a probe has found.
func (r *Resources) SetJetStreamFault(fault natsfault.Fault) { r.jetStreamFault.Store(fault) }

// JetStreamFault returns what SetJetStreamFault has recorded last, or "".
func (r *Resources) JetStreamFault() natsfault.Fault {
	fault, _ := r.jetStreamFault.Load().(natsfault.Fault)
	return fault
}
