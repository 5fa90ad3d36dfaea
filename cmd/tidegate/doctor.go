package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

func newDoctorCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check PostgreSQL and NATS, and suggest fixes",
		Long: "Checks PostgreSQL and NATS for the configured bridge. It prints a fix for each problem, and changes nothing.\n" +
			"Exit code 3 if a check fails or times out.",
		Args: noArgs,
	}

	s.addFlags(cmd)
	var o doctor.Options
	cmd.Flags().StringVar(&o.Provider, "provider", "", "where PostgreSQL runs: "+strings.Join(doctor.Providers(), ", ")+" (default: detected)")
	cmd.Flags().StringVar(&o.Monitor, "nats-monitor", "", "URL of nats-server's monitoring port, for settings that clients cannot read: http://HOST:8222")
	passed := cmd.Flags().Bool("all", false, "list every check, with the reason and the fix of each that did not pass")
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Provider != "" && !slices.Contains(doctor.Providers(), o.Provider) {
			return &exitcode.Error{
				Code: exitcode.Usage, Err: fmt.Errorf("--provider %s: unknown provider", o.Provider),
				Hint: "one of " + strings.Join(doctor.Providers(), ", "),
			}
		}
		cfg, _, err := s.load(cmd, pgsession.Brief())
		if err != nil {
			return err
		}

		end := s.working("checking PostgreSQL and NATS")
		all, err := doctor.Run(cmd.Context(), cfg, o)
		end()
		if err != nil {
			return err
		}

		if *asJSON {
			err = printJSON(cmd.OutOrStdout(), map[string]any{"findings": all})
		}
		doctor.Print(s.out, all, *passed)
		s.out.Next(afterDoctor(cmd, all))
		if err == nil && doctor.Failed(all)+doctor.TimedOut(all) > 0 {
			return &exitcode.Error{Code: exitcode.Found, Err: errReported}
		}
		return err
	}
	return cmd
}

// afterDoctor returns what to do next. It repeats no flag but --config, because others may hold passwords.
func afterDoctor(cmd *cobra.Command, all []doctor.Finding) string {
	next := "tidegate run"
	if doctor.Failed(all) > 0 {
		next = "fix what failed, then tidegate doctor"
	} else if doctor.TimedOut(all) > 0 {
		next = "find out why checks timed out, then tidegate doctor"
	} else if doctor.BridgeRuns(all) {
		return ""
	}
	return next + givenConfig(cmd)
}

// givenConfig returns the flag --config as a further command needs it, or "" if it was not given.
func givenConfig(cmd *cobra.Command) string {
	file := cmd.Flag("config")
	if !file.Changed {
		return ""
	}
	return " --config " + shquote.Quoted(file.Value.String())
}
