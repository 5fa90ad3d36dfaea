package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func newConfigCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Show or check the configuration"}
	s.addFlags(cmd)
	return group(cmd, newConfigShowCmd(s), newConfigCheckCmd(s))
}

func newConfigShowCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Print the configuration in effect, with the origin of each value",
		Long:  "Prints the configuration in effect as YAML, with the origin of each value as a comment. Secrets are masked.",
		Args:  noArgs,
	}
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, origins, err := s.load(cmd, pgsession.Unlimited())
		if err != nil {
			return err
		}
		if *asJSON {
			return config.WriteJSON(cmd.OutOrStdout(), cfg, origins)
		}
		return config.WriteYAML(cmd.OutOrStdout(), cfg, origins)
	}
	return cmd
}

func newConfigCheckCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Print everything that is wrong with the configuration",
		Long: "Prints every problem with its key, value, origin and fix. It connects to no server. Exit code 2 if there is a problem.\n" +
			"A doubtful value gets a warning, which does not change the exit code.",
		Args: noArgs,
	}
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, origins, err := s.read(cmd)
		warnings := []config.Problem{}
		if err == nil {
			warnings = append(warnings, origins.Doubts()...)
		}
		if *asJSON {
			return printProblems(cmd.OutOrStdout(), warnings, err)
		}
		if err != nil {
			return err
		}

		for _, p := range warnings {
			warn(s.errs, p.String(), p.Hint)
		}
		inputs := units.Count(len(cfg.Outboxes), "outbox", "outboxes")
		if len(cfg.Tables) > 0 {
			inputs += ", " + units.Count(len(cfg.Tables), "table", "tables")
		}
		s.out.Verdict(screen.Good, "", fmt.Sprintf("The configuration is ok: source %s, %s, %s.",
			cfg.Source.Name, inputs, units.Count(len(cfg.Streams), "stream", "streams")))
		return nil
	}
	return cmd
}

// printProblems prints {"problems": […], "warnings": […]}. If there are problems, it returns the error that carries the exit code.
// err is that of reading the configuration. If it holds no config.Problems, it is returned, and nothing is printed.
func printProblems(w io.Writer, warnings []config.Problem, err error) error {
	problems := config.Problems{}
	if err != nil && !errors.As(err, &problems) {
		return err
	}
	if err := printJSON(w, map[string]any{"problems": problems, "warnings": warnings}); err != nil {
		return err
	}
	if len(problems) > 0 {
		return &exitcode.Error{Code: exitcode.Usage, Err: errReported}
	}
	return nil
}
