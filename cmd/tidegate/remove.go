package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/remove"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func newRemoveCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove [SOURCE]",
		Short: "Remove a source's slot and records, to uninstall or to start afresh",
		Long: "Removes the slot, the publications, and the source's records in NATS. Tables, rows and functions stay, and so do streams that --stream\n" +
			"does not name. Use it to uninstall tidegate. After an incident, use tidegate recover:\n" +
			"it needs the records that this command deletes.\n\n" +
			"With --reset it starts afresh in development, after your ORM has created the tables again. It also deletes the source's own streams, and\n" +
			"their consumers' inbox rows in this database. Then it runs the SQL of tidegate init --sql, so that the bridge can start. A stream that\n" +
			"is shared with another publisher stays, and so do the inbox rows of its consumers. The reset first checks that it can finish. It refuses,\n" +
			"also with --force, if NATS records that the source belongs to a database of another name.\n\n" +
			"Without --yes it prints the plan. It refuses while a bridge of the source runs. If it is interrupted,\n" +
			"run it again. What the role or the NATS user may not do, it prints for you to run, and the exit code is then 3.\n\n" +
			"If the plan has risks, nothing is removed without --force, and the exit code is 2. A server that was reset looks like a copy of a stopped\n" +
			"production, so that is always a risk. Before you force it, check that the plan names your own servers.",
		Example: "  tidegate remove\n  tidegate remove --yes app\n  tidegate remove --yes app --stream OUTBOX\n" +
			"  tidegate remove --reset --admin-url \"$DATABASE_URL\"",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usage("remove: want at most the name of the source", "name a stream with --stream")
			}
			return nil
		},
	}

	s.addFlags(cmd)
	yes := cmd.Flags().Bool("yes", false, "carry out the plan; needs the name of the source")
	force := cmd.Flags().Bool("force", false, "accept the risks that the plan lists")
	var scope removalScope
	cmd.Flags().StringArrayVar(&scope.streams, "stream", nil, "also delete this stream; may be repeated")
	cmd.Flags().BoolVar(&scope.reset, "reset", false, "start afresh in development: also delete the source's own streams and inbox rows, and grant access again")
	cmd.Flags().StringVar(&scope.adminURL, "admin-url", "", "with --reset: URL of the source's database for a superuser or the owner of the tables, with that role's password")
	addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, _, err := s.load(cmd, waitsIf(*yes, pgsession.Watched()))
		switch {
		case err != nil:
			return err
		case len(args) > 0 && args[0] != cfg.Source.Name:
			return usage(fmt.Sprintf("remove: the configuration is that of source %s, not %q", cfg.Source.Name, args[0]), "check the name, and --config")
		case len(args) == 0 && *yes:
			return usage("remove: --yes needs the name of the source", "tidegate remove shows the plan, and the name")
		}

		stop := s.working("reading what the source has, and checking that no bridge runs")
		r, err := scope.read(cmd.Context(), cfg, s.logger(cmd, cfg.Log))
		stop()
		if err != nil {
			return err
		}
		defer r.Close(cmd.Context())

		acts := r.IsApproved(*yes, *force)
		if acts && scope.reset && !s.json {
			s.out.Verdict(screen.Plain, "", "Resetting source "+r.Source+".")
			printServers(s.out, r.SetUp)
			printList(s.out, "Risks, accepted with --force:", r.Risks)
		}
		if acts {
			err = r.Apply(cmd.Context(), func(step *remove.Step) { s.out.Done("Removed %s", step.What) })
		}
		advice := adviseOnPlan(cmd, &r.Plan)
		if s.json {
			return cmp.Or(printJSON(cmd.OutOrStdout(), r.Plan), err, removalExitError(&r.Plan, *yes, acts, advice))
		}
		if err != nil {
			return err
		}

		printRemovalVerdict(s.out, &r.Plan, acts)
		s.out.Next(nextOfRemoval(&r.Plan, *yes, acts, advice))
		err = s.conclude(removalExitError(&r.Plan, *yes, acts, advice))
		printRemoval(s.out, &r.Plan, *yes, acts)
		return err
	}
	return cmd
}

// removalScope holds the flags that say what is removed.
type removalScope struct {
	streams  []string
	reset    bool
	adminURL string
}

// read checks the flags, and plans the removal.
func (s removalScope) read(ctx context.Context, cfg *config.Config, log *slog.Logger) (*remove.Removal, error) {
	url := config.CleanPostgresURL(s.adminURL)
	switch {
	case !s.reset && url != "":
		return nil, usage("remove: --admin-url applies only to --reset", "leave it out, or add --reset to start afresh in development")
	case !s.reset:
		return remove.Read(ctx, cfg, log, s.streams)
	case url == "":
		return nil, usage("remove: --reset needs an administrator's URL", "add --admin-url with the URL of the database for a superuser, or for the owner of the tables")
	case len(s.streams) > 0:
		return nil, usage("remove: --reset finds the source's own streams itself", "leave out --stream")
	}

	if err := config.CheckPostgresURL(url); err != nil {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--admin-url %w", err), Hint: config.PostgresForm}
	}
	return remove.ReadReset(ctx, cfg, log, url)
}

// nextOfRemoval returns the next step, or "" if there is none or removalExitError has it. advice is that of adviseOnPlan.
func nextOfRemoval(p *remove.Plan, yes, acted bool, advice string) string {
	isReset := p.SetUp != nil
	switch {
	case !yes && (len(p.Steps) > 0 || isReset):
		return advice
	case !isReset || !acted || len(openSteps(p)) > 0:
		return ""
	case p.SetUp.Unfit:
		return "tidegate doctor"
	}
	return "start the bridge with tidegate run, and then the consumers"
}

// adviseOnPlan says how a plan is carried out. An uninstall gets a forced command to copy only if the named streams' messages are all that
// is at risk. Another risk may mean that the source belongs to another environment.
func adviseOnPlan(cmd *cobra.Command, p *remove.Plan) string {
	switch {
	case len(p.Risks) == 0:
		return "repeat this command with --yes " + p.Source
	case p.SetUp != nil:
		return "if this is production, or events matter, use tidegate recover. If both servers are for development, run this command with --yes " + p.Source + " --force"
	case len(p.Risks) == len(p.WithMessages):
		return "--force deletes the messages in " + strings.Join(p.WithMessages, ", ") + " for good, also those that a consumer has not read. If none is needed, run: " +
			sameCommand(cmd, "yes", "force") + " --yes " + p.Source + " --force"
	}
	return "to uninstall, resolve the risks, or accept them as tidegate remove --help says. To go on publishing after an incident, use tidegate recover"
}

// removalExitError returns the error that carries the exit code. acted means that the plan was applied, so yes without it means that risks were
// not accepted. Printing a plan is never an error.
func removalExitError(p *remove.Plan, yes, acted bool, advice string) error {
	switch {
	case yes && !acted:
		return usage("remove: nothing was removed, because the plan has risks", advice)
	case acted && slices.ContainsFunc(p.Steps, func(s remove.Step) bool { return s.ByHand }):
		hint := `do the steps marked "you"`
		if p.SetUp != nil {
			hint += " as an administrator, and then repeat this command"
		} else if len(p.Statements) > 0 {
			hint += ". To uninstall, then run the further SQL"
		}
		return &exitcode.Error{Code: exitcode.Found, Err: errors.New("remove: a step needs you"), Hint: hint}
	}
	return nil
}

func openSteps(p *remove.Plan) []remove.Step {
	return slices.DeleteFunc(slices.Clone(p.Steps), func(s remove.Step) bool { return s.Done })
}

func printRemovalVerdict(out *screen.Screen, p *remove.Plan, acted bool) {
	open := len(openSteps(p))
	switch {
	case p.SetUp != nil && acted && open == 0:
		out.Verdict(screen.Good, "", "Source "+p.Source+" is reset, and role "+p.SetUp.Role+" has its access.")
	case len(p.Steps) == 0:
		out.Verdict(screen.Good, "", "Nothing to remove: source "+p.Source+" has no slot and no records.")
	case open == 0:
		out.Verdict(screen.Good, "", "Source "+p.Source+" is removed.")
	case acted:
		out.Verdict(screen.Doubtful, "", "The removal is not complete: "+units.Count(open, "step needs", "steps need")+" you.")
	default:
		out.Verdict(screen.Plain, "", fmt.Sprintf("Nothing was changed. This is the plan for source %s. It has %s and %s.",
			p.Source, units.Count(open, "step", "steps"), units.Count(len(p.Risks), "risk", "risks")))
	}
}

// printRemoval prints the plan or, if acted is set, what is left of it. The steps that are done were printed as they ended.
func printRemoval(out *screen.Screen, p *remove.Plan, yes, acted bool) {
	if p.DeliverPID != 0 && len(p.Steps) > 0 {
		out.Say("tidegate deliver is connected to this database (pid %d). Stop it if it reads the events of this source.", p.DeliverPID)
	}

	open := openSteps(p)
	if !acted {
		printServers(out, p.SetUp)
	}
	switch {
	case len(open) == 0:
	case acted:
		out.Heading("Still to remove, with more rights than the bridge has:")
	default:
		printList(out, "Risks:", p.Risks)
		out.Heading("To remove:")
	}
	risky := !acted && len(p.Risks) > 0
	for _, step := range open {
		printRemovalStep(out, step, risky)
	}

	kept := p.KeptAt(momentOf(p, yes, acted))
	isUninstalling := p.SetUp == nil && (acted || len(p.Steps) == 0)
	if isUninstalling {
		printUninstall(out, p)
		printList(out, "If you start afresh instead:", append([]string{"run the output of tidegate init --sql, and then tidegate run"}, p.NextStart...))
		printList(out, "Kept:", kept)
		return
	}

	if p.SetUp != nil && !acted {
		printList(out, "To set up:", []string{"role " + p.SetUp.Role + ", its grants, and the publication or indexes, as in tidegate init --sql"})
	}
	printList(out, "Kept:", kept)
	printList(out, "At a new start:", p.NextStart)
}

func momentOf(p *remove.Plan, yes, acted bool) remove.Moment {
	switch {
	case len(p.Steps) == 0:
		return remove.NothingLeft
	case acted:
		return remove.Applied
	case yes:
		return remove.Refused
	}
	return remove.Planned
}

func printRemovalStep(out *screen.Screen, step remove.Step, risky bool) {
	if !step.ByHand || risky { // a command to copy would bypass --force
		out.Item("-", step.What)
		return
	}

	what := "you: " + step.What
	if step.Owner != "" {
		what += ", as role " + step.Owner
	}
	out.Item("-", what)
	if step.SQL != "" {
		out.Exact(screen.Plain, "      ", pgquote.Printable(step.SQL)+";")
	} else {
		out.Exact(screen.Plain, "      ", step.Command)
	}
}

// printUninstall prints the statements of an uninstall, each below the role that may run it.
func printUninstall(out *screen.Screen, p *remove.Plan) {
	switch {
	case len(p.Statements) == 0:
	case p.Unproven:
		out.Heading("To uninstall, first check that no other environment publishes from this database. Then run this SQL, in this order:")
	default:
		out.Heading("To uninstall, also run this SQL, in this order:")
	}
	for i, s := range p.Statements {
		if i == 0 || s.Who != p.Statements[i-1].Who {
			out.Item("-", "as "+s.Who)
		}
		out.Exact(screen.Plain, "      ", pgquote.Printable(s.SQL)+";")
	}
}

// printServers prints where a reset acts, and nothing for another removal.
func printServers(out *screen.Screen, reset *remove.SetUp) {
	if reset == nil {
		return
	}
	printList(out, "Servers:", []string{
		fmt.Sprintf("PostgreSQL: database %q at %s", reset.Database, reset.Address),
		"NATS: " + reset.NATS,
		"the source's owner, as NATS records it: " + cmp.Or(reset.RecordedOwner, "none"),
	})
}

func printList(out *screen.Screen, heading string, items []string) {
	if len(items) > 0 {
		out.Heading(heading)
	}
	for _, item := range items {
		out.Item("-", item)
	}
}
