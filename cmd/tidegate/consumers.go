package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

func newConsumersCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "consumers",
		Short: "Show how far each consumer is, and retry the events that it has failed on",
		Long: "Lists who reads the source's streams, and how far each is behind. It covers durable JetStream consumers, tidegate deliver and the Go\n" +
			"package inbox, also while they are stopped. The state of the last two is read from their tables, in the source's database or in one that\n" +
			"--inbox-url names. Consumers of a mirror, or of a stream that sources from these streams, are not seen. It changes no consumer.\n\n" +
			"Exit code 0: the level is ok, warn or unknown. 3: it is critical, because unread events are past 80 % of max_age, or were dropped.\n" +
			"5 or 6: no consumer is listed, because PostgreSQL or NATS could not be read.",
		Example: "  tidegate consumers\n  tidegate consumers --inbox-url postgres://billing@127.0.0.1/billing --json",
		Args:    knownCommand,
	}

	s.addFlags(cmd)
	urls := addInboxURLs(cmd)
	addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		reader, err := s.consumerReader(cmd, pgsession.Brief(), *urls)
		if err != nil {
			return err
		}

		defer s.working("reading the consumers")()
		conn, err := reader.Source.DialNATS(cmd.Context(), publish.Hooks{})
		if err != nil {
			return errorpolicy.ToExit(errorpolicy.FromNATS(err))
		}
		defer conn.Close()

		report := reader.Read(cmd.Context(), conn)
		if err := cmd.Context().Err(); err != nil {
			return err
		}
		if s.json {
			err = printJSON(cmd.OutOrStdout(), report)
		}
		printConsumers(s.out, report, *urls)
		return cmp.Or(err, consumersExitError(report))
	}

	cmd.AddCommand(newInboxCmds(s, urls)...)
	return cmd
}

const otherInboxes = "if a consumer keeps its position in its own database, name that with --inbox-url"

func addInboxURLs(cmd *cobra.Command) *[]string {
	return cmd.PersistentFlags().StringArray("inbox-url", nil, "database in which a consumer keeps the schema tidegate_inbox; may be repeated")
}

// checkInboxURLs cleans the URLs in place, and returns a usage error for the first invalid one.
func checkInboxURLs(urls []string) error {
	for i := range urls {
		urls[i] = config.CleanPostgresURL(urls[i])
		if err := config.CheckPostgresURL(urls[i]); err != nil {
			return usage("--inbox-url "+err.Error(), config.PostgresForm)
		}
	}
	return nil
}

func (s *settings) consumerReader(cmd *cobra.Command, waits pgsession.Waits, urls []string) (*consumers.Reader, error) {
	cfg, _, err := s.load(cmd, waits)
	if err := cmp.Or(err, checkInboxURLs(urls)); err != nil {
		return nil, err
	}
	cfg.AwaitPassword(cmd.Context())
	cfg.NATS.InboxPrefix = natsuser.OperatorInbox(cfg.NATS.InboxPrefix)
	src, err := source.New(cfg, s.logger(cmd, cfg.Log))
	return &consumers.Reader{Source: src, URLs: urls}, err
}

// consumersExitError returns the error that carries the exit code. A server that could not be read is an error only if no consumer is listed.
func consumersExitError(r *consumers.Report) error {
	switch {
	case r.Level == consumers.Critical:
		return &exitcode.Error{Code: exitcode.Found, Err: errReported}
	case len(r.Consumers) > 0 || len(r.Unseen) == 0:
		return nil
	case r.Unseen[0].Kind == consumers.Inbox:
		return &exitcode.Error{Code: exitcode.Postgres, Err: errReported}
	}
	return &exitcode.Error{Code: exitcode.NATS, Err: errReported}
}

func printLevel(out *screen.Screen, level consumers.Level, summary string) {
	tone := screen.Doubtful
	switch level {
	case consumers.OK:
		tone = screen.Good
	case consumers.Critical:
		tone = screen.Bad
	case consumers.Warn, consumers.Unknown:
	}
	out.Verdict(tone, strings.ToUpper(string(level)), screen.InLine(summary))
}

func printConsumers(out *screen.Screen, r *consumers.Report, urls []string) {
	printLevel(out, r.Level, r.Summary)
	all := slices.Concat(r.Consumers, r.OnlyInNATS)
	var table [][]string
	for _, c := range all {
		table = append(table, consumerRow(c, r.At, len(urls) > 1))
	}
	if len(table) > 0 {
		out.Table(consumerColumns(), table)
	}
	printUnseen(out, r.Unseen)

	advised := slices.IndexFunc(all, func(c *consumers.Consumer) bool { return c.Advice != "" })
	switch {
	case advised >= 0:
		worst := all[advised]
		out.Break()
		out.Advice(screen.Plain, "", screen.InLine(worst.Name+": "+worst.Advice))
		out.Next(worst.Next)
	case len(all)+len(urls)+len(r.Unseen) == 0:
		out.Next(otherInboxes)
	}
}

func consumerColumns() []string {
	return []string{"CONSUMER", "KIND", "STREAM", "STATE", "BEHIND", "OLDEST", "EXPIRES IN", "FAILING", "PROBLEM"}
}

// consumerRow returns a cell for each of consumerColumns. printPosition relies on the name being the first, and the problem the last.
func consumerRow(c *consumers.Consumer, now time.Time, withDatabase bool) []string {
	bound := func(words string, applies bool) string { return map[bool]string{true: words}[applies] }

	behind := "unknown"
	if c.Behind != nil {
		behind = bound("at most ", c.BehindAtMost) + fmt.Sprint(*c.Behind)
	}
	oldest := "-"
	if since := c.OldestUnfinished(); !since.IsZero() {
		oldest = bound("at most ", c.OldestAtMost && since.Equal(c.Oldest)) + age(now.Sub(since))
	}
	expires := "-"
	if !c.ExpiresAt.IsZero() {
		expires = bound("at least ", c.OldestAtMost) + age(c.ExpiresAt.Sub(now))
	}
	failing := fmt.Sprint(c.Failing)
	if c.Failing > 0 && c.Waiting > 0 {
		failing += fmt.Sprintf(" (%d waiting)", c.Waiting)
	}

	kind, problem := c.Program(), c.Problem
	if c.State == consumers.Reading { // NATS does not even show whether it is tidegate deliver.
		kind, failing = "unknown", "unknown"
	}
	if withDatabase && c.Database != "" {
		kind += " in " + c.Database
	}
	reason := c.Error
	if c.Wait != nil { // The problem ends with the wait.
		reason = c.Wait.Reason
	}
	if reason != "" {
		problem += ": " + short.Text(reason, 200)
	}
	return []string{c.Name, kind, c.Stream, c.State, behind, oldest, expires, failing, problem}
}

// addWait adds what the application has answered, and since when events wait for it.
func addWait(facts *screen.Facts, w *consumers.Wait) {
	if w == nil {
		return
	}
	if !w.Since.IsZero() {
		facts.Add("waits", "since %s", render.Time(w.Since))
	}
	if w.Reason != "" {
		facts.AddValue("reason", w.Reason)
	}
}

func printUnseen(out *screen.Screen, all []consumers.Unseen) {
	if len(all) > 0 {
		out.Heading("Not seen:")
	}
	for _, u := range all {
		out.Item("-", u.What)
		if u.Hint != "" {
			out.Advice(screen.Plain, "    what to do: ", u.Hint)
		}
	}
}

// consumersCommand returns a subcommand for an inbox, with the databases that the user has named.
func consumersCommand(verb, name string, urls []string, more ...string) string {
	words := append([]string{"tidegate consumers", verb, shquote.Word(name)}, more...)
	return withInboxURLs(strings.Join(words, " "), urls)
}

// withInboxURLs adds the databases that the user has named to a command, unless that is "".
func withInboxURLs(command string, urls []string) string {
	if command == "" {
		return ""
	}
	words := []string{command}
	for _, url := range urls {
		bare, _ := config.WithoutPasswords(url)
		words = append(words, "--inbox-url", shquote.Word(bare))
	}
	return screen.InLine(strings.Join(words, " "))
}
