package status

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

const storedTimeout = 3 * time.Second

// readStored reads from NATS what no bridge has reported.
func readStored[T any](ctx context.Context, cfg *config.Config, read func(context.Context, *source.Source, *publish.Conn) (T, error)) (none T, err error) {
	ctx, cancel := context.WithTimeout(ctx, storedTimeout)
	defer cancel()
	own := *cfg
	own.NATS.InboxPrefix = grants.OperatorInbox(cfg.NATS.InboxPrefix)
	src, err := source.New(&own, slog.New(slog.DiscardHandler))
	if err != nil {
		return none, err
	}
	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return none, err
	}
	defer conn.Close()
	return read(ctx, src, conn)
}

// addGap reports an open gap while no bridge answers. If NATS cannot be read, it adds nothing.
func (s *Summary) addGap(ctx context.Context, cfg *config.Config) {
	gap, _ := readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) (*source.OpenGap, error) {
		return src.Records(conn).ReadGap(ctx)
	})
	if gap != nil {
		s.Facts.Gap = gap.String()
	}
}

// addCheckpoint notes whether a bridge has ever saved its progress. If NATS cannot be read, it adds nothing.
func (s *Summary) addCheckpoint(ctx context.Context, cfg *config.Config) {
	cp, err := readStored(ctx, cfg, func(ctx context.Context, _ *source.Source, conn *publish.Conn) (*publish.Checkpoint, error) {
		return conn.ReadCheckpoint(ctx, cfg.Source.Name)
	})
	s.Facts.HasCheckpoint, s.Facts.NoCheckpoint = cp != nil, cp == nil && err == nil
}
