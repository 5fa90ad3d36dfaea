package main

import (
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/verify"
)

// settings holds the path of the configuration file, from which commands load their configuration.
type settings struct{ file string }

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
func (s *settings) load(cmd *cobra.Command) (*config.Config, *config.Origins, error) {
	cfg, origins, err := s.read(cmd)
	if err == nil {
		log := newLogger(cmd.ErrOrStderr(), cfg.Log)
		for _, p := range origins.Doubts() {
			log.Warn("doubtful configuration value", "key", p.Key, "origin", p.Origin, "reason", p.Reason, "hint", p.Hint)
		}
	}
	return cfg, origins, err
}

// read is load without the log.
func (s *settings) read(cmd *cobra.Command) (*config.Config, *config.Origins, error) {
	var cfg *config.Config
	var origins *config.Origins
	if err := untilSignal(cmd.Context(), func() (err error) {
		cfg, origins, err = config.Load(config.Options{File: s.file, Flags: cmd.Flags()})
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
	if c.Format == "text" || c.Format == "auto" && terminal(w) != nil {
		return slog.New(slog.NewTextHandler(w, options))
	}
	return slog.New(slog.NewJSONHandler(escaped{w}, options)) // the values stay the same
}

// withVerifier creates a verifier from the configuration, passes it to do, and closes it.
func (s *settings) withVerifier(cmd *cobra.Command, do func(*verify.Verifier) error) error {
	cfg, _, err := s.load(cmd)
	if err != nil {
		return err
	}
	v, err := verify.New(cfg, newLogger(cmd.ErrOrStderr(), cfg.Log))
	if err != nil {
		return err
	}
	defer v.Close()
	return do(v)
}

// withBridge creates a bridge from the configuration, passes it to do, and closes it.
func (s *settings) withBridge(cmd *cobra.Command, do func(*config.Config, *relay.Relay) error) error {
	cfg, _, err := s.load(cmd)
	if err != nil {
		return err
	}
	b, err := relay.New(cfg, newLogger(cmd.ErrOrStderr(), cfg.Log))
	if err != nil {
		return err
	}
	defer b.Resources.Close()
	return do(cfg, b)
}
