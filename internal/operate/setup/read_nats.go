package setup

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// natsTimeout bounds the look at NATS.
const natsTimeout = 5 * time.Second

// NATS is what NATS shows about the stream that a new file gets. It is zero if NATS was not reached.
type NATS struct {
	Stream string
	// Subjects are those that the stream takes, if it exists.
	Subjects []string
	// CanReplicate means that the stream is new, and is known to fit with three replicas.
	CanReplicate bool
}

func readNATS(ctx context.Context, flags *pflag.FlagSet) NATS {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()

	conn, wanted, err := dial(ctx, flags)
	if err != nil {
		return NATS{}
	}
	defer conn.Close()

	n := NATS{Stream: wanted.Name, CanReplicate: fitness.CanReplicate(ctx, conn, wanted)}
	if stream, err := conn.JetStream().Stream(ctx, wanted.Name); err == nil {
		n.Subjects = stream.CachedInfo().Config.Subjects
	}
	return n
}

// dial connects to the NATS of the flags and the environment. It also returns the stream that a new file gets.
func dial(ctx context.Context, flags *pflag.FlagSet) (*publish.Conn, config.Stream, error) {
	var text strings.Builder
	smallest := config.Draft{Values: map[string]string{"postgres.url": exampleURL}}
	if err := smallest.Write(&text); err != nil {
		return nil, config.Stream{}, err
	}

	cfg, _, err := config.Load(config.Options{Text: text.String(), Environ: os.Environ(), Flags: flags})
	if err != nil {
		return nil, config.Stream{}, err
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, config.Stream{}, err
	}

	conn, err := src.DialNATS(ctx, publish.Hooks{})
	return conn, cfg.Streams[0], err
}
