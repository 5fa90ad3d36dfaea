// Package verify compares outboxes with their streams, and publishes rows that are missing or requested again.
package verify

import (
	"context"
	"log/slog"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Verifier compares the outboxes of a source with their streams. The caller closes it.
type Verifier struct {
	Source *source.Source
	conn   *publish.Conn // nil until needed
	gap    *records.OpenGap
	// inBridge means that this process is a bridge, and so must not start another one.
	inBridge bool
}

// Gap returns the open gap that the last comparison has found, or nil. A repair that closes it resets it.
func (v *Verifier) Gap() *records.OpenGap { return v.gap }

// New returns a Verifier for a configuration. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Verifier, error) {
	src, err := source.New(cfg, log)
	return &Verifier{Source: src}, err
}

// Close closes the connection to NATS.
func (v *Verifier) Close() {
	if v.conn != nil {
		v.conn.Close()
	}
}

// dialNATS connects, unless it has done so before. With polling, the call that connects also checks the format of the source's records.
func (v *Verifier) dialNATS(ctx context.Context) (err error) {
	if v.conn != nil {
		return nil
	}
	if v.conn, err = v.Source.DialNATS(ctx, publish.Hooks{}); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if v.Source.Polls() {
		return v.store().CheckPolledFormat(ctx)
	}
	return nil
}

func (v *Verifier) sourceName() string { return v.Source.Config.Source.Name }

// store returns the source's records in NATS. dialNATS must have succeeded.
func (v *Verifier) store() records.Store { return records.Of(v.Source, v.conn) }
