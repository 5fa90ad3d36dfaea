package main

import (
	"io"
	"log/slog"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// settings holds what all commands share: the path of the configuration file, and where they print.
type settings struct {
	file      string
	consumer  *config.Consumer // nil unless the command is a consumer
	json      bool             // the command prints JSON, and so no text and no progress
	out, errs *screen.Screen
	progress  *screen.Progress
}

// begin prepares the output of a command. It runs after Args and before RunE. With --json, s.out discards everything, so a command
// may print its text in any case.
func (s *settings) begin(cmd *cobra.Command) {
	text := cmd.OutOrStdout()
	s.json, _ = cmd.Flags().GetBool("json") // false without that flag
	if s.json {
		text = io.Discard
	}
	s.out, s.errs, s.progress = screen.New(text, cmd.ErrOrStderr())
}

// working shows the progress of the command until the returned function is called.
func (s *settings) working(doing string) (stop func()) {
	if s.json {
		return func() {}
	}
	return s.progress.Start(doing)
}

func (s *settings) showProgress(p missing.Progress) { s.progress.Set(p.Doing, p.Done, p.Of) }

// logger returns the log of a command. One that prints its result as text gets notices instead, unless a flag or the level debug asks for a log.
func (s *settings) logger(cmd *cobra.Command, c config.Log) *slog.Logger {
	askedFor := c.Level == "debug" || cmd.Flags().Changed("log-level") || cmd.Flags().Changed("log-format")
	if s.json || keepsRunning(cmd) || askedFor {
		return newLogger(cmd.ErrOrStderr(), c)
	}
	return slog.New(notices{errs: s.errs, progress: s.progress, printed: &sync.Map{}})
}

// keepsRunning reports whether a command runs until it is stopped.
func keepsRunning(cmd *cobra.Command) bool {
	changed := cmd.Flags().Changed
	if changed("every") || changed("follow") {
		return true
	}

	switch cmd.Name() {
	case "run", "deliver":
		return true
	case "monitor":
		return !changed("once")
	}
	return false
}

// addFlags adds the configuration's flags to cmd and its subcommands.
func (s *settings) addFlags(cmd *cobra.Command) {
	s.addFileFlag(cmd)
	config.AddFlags(cmd.PersistentFlags())
}

// addFileFlag adds --config, without the flags for single keys.
func (s *settings) addFileFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVarP(&s.file, "config", "c", "", "configuration file (default "+config.DefaultFile+", if it exists)")
}

// load reads the configuration, and logs doubtful values. The command must have the configuration's flags.
// waits applies to every connection that is opened with the result.
func (s *settings) load(cmd *cobra.Command, waits pgsession.Waits) (*config.Config, *config.Origins, error) {
	cfg, origins, err := s.read(cmd)
	if err == nil {
		cfg.Waits = waits
		log := s.logger(cmd, cfg.Log)
		for _, p := range origins.Doubts() {
			log.Warn("doubtful configuration value", "key", p.Key, "origin", p.Origin, "reason", p.Reason, "hint", p.Hint)
		}
	}
	return cfg, origins, err
}

// read is load without the log and the waits, for a command that connects to nothing.
func (s *settings) read(cmd *cobra.Command) (*config.Config, *config.Origins, error) {
	var cfg *config.Config
	var origins *config.Origins
	if err := untilSignal(cmd.Context(), func() (err error) {
		cfg, origins, err = config.Load(config.Options{File: s.file, Flags: cmd.Flags(), Consumer: s.consumer})
		return err
	}); err != nil {
		return nil, nil, err
	}
	return cfg, origins, nil
}

// newLogger returns a logger that writes to w. The configuration has already validated level and format.
func newLogger(w io.Writer, c config.Log) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Level)); err != nil {
		level = slog.LevelInfo
	}
	options := &slog.HandlerOptions{Level: level}
	if c.Format == "text" || (c.Format == "auto" && screen.IsTerminal(w)) {
		return slog.New(slog.NewTextHandler(w, options))
	}
	return slog.New(slog.NewJSONHandler(screen.Escape(w), options)) // the values stay the same
}

// withVerifier creates a verifier from the configuration, passes it to do, and closes it.
func (s *settings) withVerifier(cmd *cobra.Command, waits pgsession.Waits, do func(*verify.Verifier) error) error {
	cfg, _, err := s.load(cmd, waits)
	if err != nil {
		return err
	}
	v, err := verify.New(cfg, s.logger(cmd, cfg.Log))
	if err != nil {
		return err
	}
	defer v.Close()
	return do(v)
}
