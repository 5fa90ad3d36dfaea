package status

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkJetStream asks NATS for a fault of JetStream, if that would explain a problem for which the bridge names none.
// It sets Facts.JetStreamFault only for a clear answer, and ignores every error.
func (s *Summary) checkJetStream(ctx context.Context, cfg *config.Config, b *slotmonitor.Bridge) {
	mayExplain := slices.ContainsFunc(b.Problems, b.NeedsJetStream)
	if !mayExplain || b.NATSFault != "" {
		return
	}

	fault, _ := readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) (natsfault.Fault, error) {
		return natsfault.Probe(ctx, conn.JetStream(), src.ProbedStreams()), nil
	})
	if fault.IsOfJetStream() {
		s.Facts.JetStreamFault = fault
	}
}
