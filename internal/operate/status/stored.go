package status

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// readStored calls read with a connection to NATS, to learn what no bridge has reported.
// The connection is closed when read returns, and silenceLimit applies to both. What read returns is passed on even with an error.
func readStored[T any](ctx context.Context, cfg *config.Config, read func(context.Context, *source.Source, *publish.Conn) (T, error)) (none T, err error) {
	ctx, own, cancel := cfg.WhileAnswered(ctx, silenceLimit)
	defer cancel()

	own.NATS.InboxPrefix = natsuser.OperatorInbox(cfg.NATS.InboxPrefix)
	src, err := source.New(own, slog.New(slog.DiscardHandler))
	if err != nil {
		return none, err
	}

	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return none, err
	}
	defer conn.Close()
	src.CountAnswers(conn)
	result, err := read(ctx, src, conn)
	return result, natsfault.At(conn.JetStream(), err)
}

// addProgress adds what no bridge reports: an open gap, and the state of the checkpoint. If NATS cannot be read, it adds only that error.
// It reports whether the checkpoint is that of an initial copy or a replay.
func (s *Summary) addProgress(ctx context.Context, cfg *config.Config) (copying bool) {
	gap, err := readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) (*records.OpenGap, error) {
		if !cfg.Polls() {
			cp, err := conn.ReadCheckpoint(ctx, cfg.Source.Name)
			s.Facts.HasCheckpoint = cp != nil && !history.IsIntention(cp)
			s.Facts.NoCheckpoint = !s.Facts.HasCheckpoint && err == nil
			copying = cp != nil && cp.IsCopying()
		}
		return records.Of(src, conn).ReadGap(ctx)
	})

	s.Facts.StoredErr = err
	if gap != nil {
		s.Facts.Gap = gap.String()
	} else if kvrecord.Damage(err) != nil { // it may have been open
		s.Facts.Gap = errorpolicy.Describe(err)
	}
	return copying
}

// complete copies the answer of a bridge into the summary. A bridge knows its parked rows only while it publishes. Otherwise complete reads them
// from NATS, and overwrites their numbers in answer. If they cannot be read, it sets Facts.ParkedUnknown.
// lacksProgress means that NATS has answered, and the bridge is a standby, which knows neither the gap nor the unsent rows.
func (s *Summary) complete(ctx context.Context, cfg *config.Config, answer *bridgestatus.Status) (lacksProgress bool) {
	s.Facts.Unsent = answer.Unsent
	s.Skipped = answer.Skipped
	s.Uncounted = answer.Uncounted
	s.Verified = answer.Verified
	s.Consumers = answer.Consumers
	if s.Consumers != nil {
		s.Consumers.Problems = nil // They are for the monitor. tidegate consumers lists all.
	}

	b := &answer.Bridge
	s.Facts.Bridge = b
	s.checkJetStream(ctx, cfg, b)

	publishes := b.Role == string(health.RoleActive) && !sessionFails(b)
	if publishes && !b.ParkedUnknown {
		return false
	}

	rows, err := readStored(ctx, cfg, func(ctx context.Context, _ *source.Source, conn *publish.Conn) ([]*parking.Row, error) {
		return parking.List(ctx, conn, cfg.Source.Name)
	})
	if err != nil {
		s.Facts.ParkedUnknown, s.Facts.StoredErr = err.Error(), err
		return false
	}
	countParked(b, rows)
	return b.Role == string(health.RoleStandby)
}

// countParked replaces the bridge's numbers of parked rows with those of the stored rows.
func countParked(b *slotmonitor.Bridge, rows []*parking.Row) {
	b.Parked, b.Waiting = 0, 0
	b.ParkedAge = 0
	b.ParkedUnknown = false

	for _, r := range rows {
		if r.State.Unresolved() {
			b.Parked++
			b.ParkedAge = max(b.ParkedAge, slotmonitor.Number(time.Since(r.ParkedAt).Seconds()))
		}
		if r.State == parking.Waiting {
			b.Waiting++
		}
	}
}
