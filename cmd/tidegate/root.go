package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

//go:generate go test . -run TestCommandsPageIsFresh -update

// newRootCmd returns the root command. Each subcommand has a file of its own.
func newRootCmd() *cobra.Command {
	s := &settings{}
	root := &cobra.Command{
		Use:   "tidegate",
		Short: "Publish events from a PostgreSQL outbox to NATS JetStream",
		Long: "tidegate publishes the committed rows of a PostgreSQL outbox to NATS JetStream, in order for each aggregate. It reads them from\n" +
			"a replication slot, or by polling the outbox. With a slot, it can also publish the changes of tables that have no outbox.\n\n" +
			"A row counts as published only after JetStream has stored it. To begin, run tidegate init --url with the URL of your database.",
		Version:            readBuild().Version,
		Args:               knownCommand,
		RunE:               func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRun:   func(cmd *cobra.Command, _ []string) { s.begin(cmd) },
		PersistentPostRunE: func(*cobra.Command, []string) error { return s.out.Err() },
		SilenceErrors:      true,
		SilenceUsage:       true,
	}

	root.SetVersionTemplate("tidegate {{.Version}}\n")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		out, _, _ := screen.New(cmd.OutOrStdout(), cmd.ErrOrStderr())
		out.Help(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), cmd.UsageString())
	})
	root.CompletionOptions.HiddenDefaultCmd = true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: cmd.CommandPath() + " --help lists the flags"}
	})

	addGroup(root, "Set up", newDemoCmd(runBridge), newInitCmd(s), newMigrateCmd(s), newDoctorCmd(s), newConfigCmd(s), newRemoveCmd(s))
	addGroup(root, "Publish", newRunCmd(s), newMaintainCmd(s))
	addGroup(root, "Consume", newDeliverCmd(s))
	addGroup(root, "Monitor", newStatusCmd(s), newConsumersCmd(s), newMonitorCmd(s), newConsoleCmd(s))
	addGroup(root, "Find and repair", newRecoverCmd(s), newExplainCmd(s), newVerifyCmd(s), newParkedCmd(s), newReplayCmd(s), newSnapshotCmd(s), newAcceptCmd(s))
	root.AddCommand(newAreaCmd(s), newVersionCmd(s))
	readLikeConfig(root)
	return root
}

// addGroup adds commands that the help lists together.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

// group turns cmd into a command that only has subcommands.
func group(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(commands...)
	cmd.Args = knownCommand
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("%s: no command is given", cmd.CommandPath()), Hint: "one of " + commandNames(cmd)}
	}
	return cmd
}

// knownCommand rejects an argument that is not the name of a subcommand.
func knownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := "one of " + commandNames(cmd)
	cmd.SuggestionsMinimumDistance = 2 // edits; cobra's own default applies only to errors that cobra reports
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		hint = "did you mean " + cmd.CommandPath() + " " + near[0] + "? " + cmd.CommandPath() + " --help lists the commands"
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("%s: unknown command %q", cmd.CommandPath(), args[0]), Hint: hint}
}

func commandNames(cmd *cobra.Command) string {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	return strings.Join(names, ", ")
}

// noArgs rejects arguments, for commands that take only flags.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("%s: takes no arguments, got %q", cmd.CommandPath(), args),
		Hint: cmd.CommandPath() + " --help shows the usage",
	}
}

// addJSON adds the --json flag.
func addJSON(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("json", false, "print JSON")
}

func printJSON(w io.Writer, value any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(value)
}
