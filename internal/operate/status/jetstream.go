package status

import (
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkJetStream asks NATS whether JetStream is switched off, if that would explain a problem. The bridge sees only that its writes get no
// answer, as with a full disk. It sets Facts.NoJetStream only for a clear answer, and ignores every other error.
func (s *Summary) checkJetStream(ctx context.Context, cfg *config.Config, b *slotmonitor.Bridge) {
	if !slices.ContainsFunc(b.Problems, func(p health.Problem) bool { return condition.NeedsJetStream(b, p) }) {
		return
	}

	onServer, err := readStored(ctx, cfg, func(ctx context.Context, _ *source.Source, conn *publish.Conn) (bool, error) {
		enabled, _ := conn.NATS().ConnectedServerJetStream()
		_, err := conn.JetStream().AccountInfo(ctx)
		return enabled, err
	})

	offForAccount := errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount)
	offOnServer := errors.Is(err, jetstream.ErrJetStreamNotEnabled) && !onServer
	if offForAccount || offOnServer {
		s.Facts.NoJetStream = err
	}
}
