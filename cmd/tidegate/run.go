package main

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

func newRunCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Publish committed outbox rows until stopped",
		Long: "Publishes the rows that are committed to the outboxes, until it is stopped. It creates the publication, the slot and the streams if\n" +
			"they have never existed and the configuration allows it.\n" +
			"\n" +
			"You can run several instances with the same configuration: one holds the slot, and the others stand by and take over when it is free.\n" +
			"Metrics and health are served at http.listen: /metrics, /livez, /readyz and /status. SIGINT or SIGTERM stops it cleanly.",
		Args: noArgs,
	}
	s.addFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd, pgsession.Unlimited())
		if err != nil {
			return err
		}
		limitMemory(cfg)
		return runBridge(cmd.Context(), cfg, newLogger(cmd.ErrOrStderr(), cfg.Log))
	}
	return cmd
}

// runBridge runs the configured bridge until ctx ends.
func runBridge(ctx context.Context, cfg *config.Config, log *slog.Logger) error {
	b, err := service.New(cfg, log)
	if err != nil {
		return err
	}
	return cfg.Supervise(ctx, b.Run)
}

// processMemory is the memory that the process needs in addition to the budget for rows, garbage included.
const processMemory = 48 << 20

// parkedRowMemory is the memory of a parked row, whose content is in the bucket.
const parkedRowMemory = 1 << 10

// limitMemory keeps the heap near the bridge's budget.
func limitMemory(cfg *config.Config) {
	keepHeapNear(cfg.Publish.MaxInFlightBytes + processMemory + int64(cfg.Park.MaxRows)*parkedRowMemory)
}

// keepHeapNear gives the garbage collector a limit in bytes. By default, garbage could grow to the size of the live heap.
// If the operator has set GOMEMLIMIT, that applies instead.
func keepHeapNear(size int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(size)
	}
}
