package status

import (
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// needsJetStream reports whether a problem of a bridge may come from the lack of JetStream.
func needsJetStream(b *slotmonitor.Bridge, p health.Problem) bool {
	if p.What == health.ProblemSession {
		return b.PostgresFault == ""
	}
	return p.What == health.ProblemPublish || p.What == health.ProblemCheckpoint || p.What == health.ProblemSetup
}

// checkJetStream asks NATS whether JetStream is switched off, if that would explain a problem. The bridge sees only that its writes get no
// answer, as with a full disk. It sets f.NoJetStream only for a clear answer, and ignores every other error.
func (f *Facts) checkJetStream(ctx context.Context, cfg *config.Config, b *slotmonitor.Bridge) {
	if !slices.ContainsFunc(b.Problems, func(p health.Problem) bool { return needsJetStream(b, p) }) {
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
		f.NoJetStream = err
	}
}

// withoutJetStream returns the finding for a problem that comes from the lack of JetStream.
func (f *Facts) withoutJetStream(found Finding) Finding {
	found.Kind = NoJetStream
	found.Command = ""
	found.namesServer = true

	if errors.Is(f.NoJetStream, jetstream.ErrJetStreamNotEnabledForAccount) {
		found.Title = "The bridge cannot publish, because JetStream is switched off for its NATS account"
		found.Hint = "enable JetStream for the account, with jetstream: enabled in the configuration of nats-server, or with limits in its JWT"
		return found
	}

	found.Title = "The bridge cannot publish, because JetStream is switched off on the NATS server"
	found.Hint = publish.Explain(f.NoJetStream) + ". If the server has switched it off by itself, its log says why. " +
		"If a hub or other servers of a cluster provide JetStream, check that they run"
	return found
}
