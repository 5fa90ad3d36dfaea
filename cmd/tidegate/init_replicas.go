package main

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// natsTimeout bounds init's look at NATS, which need not be running yet.
const natsTimeout = 5 * time.Second

// addReplicas gives the draft's stream three replicas if it is new, and NATS is seen to have room for them. Otherwise the default stays,
// and doctor warns if that matters.
func addReplicas(cmd *cobra.Command, d *config.Draft) {
	ctx, cancel := context.WithTimeout(cmd.Context(), natsTimeout)
	defer cancel()
	conn, stream, err := dialForInit(ctx, cmd.Flags())
	if err != nil {
		return
	}
	defer conn.Close()
	if fitness.CanReplicate(ctx, conn, stream) {
		d.Streams = []config.DraftItem{{Values: map[string]string{"name": stream.Name, "replicas": strconv.Itoa(fitness.SafeReplicas)}}}
		d.Notes = append(d.Notes, "NATS is a cluster, so stream "+stream.Name+" gets 3 replicas. Events are then stored while any one server is down.")
	}
}

// dialForInit connects to the NATS of the flags and the environment. It also returns the stream that a new file gets.
func dialForInit(ctx context.Context, flags *pflag.FlagSet) (*publish.Conn, config.Stream, error) {
	var text strings.Builder
	if err := (config.Draft{Values: map[string]string{"postgres.url": exampleURL}}).Write(&text); err != nil {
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
