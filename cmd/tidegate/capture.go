package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func (m *migrateCmd) newCaptureCmd() *cobra.Command {
	var c migrations.Capture
	cmd := &cobra.Command{
		Use:   "capture TABLE",
		Short: "Write an outbox row for each changed row of a table, for changes by any client",
		Long: "Creates triggers on TABLE that write ordinary outbox rows, also for changes by imports, migrations and desktop GIS.\n\n" +
			"Without --columns, TABLE is a table of PostGIS features, and the rows go to public.feature_outbox. With --columns, they go to\n" +
			"public.outbox, and the payload has exactly these columns.\n\n" +
			"Run it as the owner of the table, or let a DBA run what --sql prints. It is safe to repeat: a second run replaces the options of the\n" +
			"first, and writes the events that could not be written before. docs/tables.md#capture-triggers says what is captured, and what it costs.",
		Example: "  tidegate migrate capture public.features --url URL\n" +
			"  tidegate migrate capture public.orders --url URL --columns status,total --aggregate-type order\n" +
			"  tidegate migrate capture public.orders --url URL --remove",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage("migrate capture: want one table", "tidegate migrate capture public.features")
			}
			return nil
		},
	}

	flags := cmd.Flags()
	flags.StringSliceVar(&c.Columns, "columns", nil, "the columns of the payload; name=column renames one")
	flags.StringVar(&c.Outbox, "outbox", "", "the outbox to write to (default public.outbox, for features public.feature_outbox)")
	flags.StringVar(&c.AggregateType, "aggregate-type", "", "with --columns: the aggregate type (default the table's name)")
	flags.StringSliceVar(&c.ID, "id", nil, "with --columns: the columns of the aggregate id (default the primary key)")
	flags.StringVar(&c.Version, "version-column", "", "the column that holds the row's version (default none, for features version)")
	flags.IntVar(&c.SchemaVersion, "schema-version", 1, "with --columns: the schema version of the payload")
	remove := flags.Bool("remove", false, "drop the triggers")
	partitions := flags.Bool("partitions", false, "only give the triggers to the partitions that lack them")
	sql := flags.Bool("sql", false, "print the SQL, and change nothing")
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		others := []string{"remove", "columns", "outbox", "aggregate-type", "id", "version-column", "schema-version"}
		if i := slices.IndexFunc(others, flags.Changed); *partitions && i >= 0 {
			return usage("migrate capture: --partitions and --"+others[i]+" exclude each other", "leave out one of them. --partitions keeps the options of the capture")
		}
		c.Table = args[0]
		c.Waits = waitsIf(!*sql, pgsession.Unlimited())
		cfg, _, err := m.target(cmd, c.Waits)
		if err != nil {
			return err
		}

		run, script := c.Create, c.SQL
		if *remove {
			run, script = c.Remove, c.RemoveSQL
		} else if *partitions {
			run, script = c.ExtendToPartitions, c.ExtendToPartitionsSQL
		}

		if *sql {
			text, err := loggedIn(cmd.Context(), cfg, script)
			if err != nil {
				return explainCapture(err)
			}
			if *asJSON {
				return printJSON(cmd.OutOrStdout(), map[string]string{"sql": text})
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		}

		end := m.settings.working("waiting for " + c.Table + ", and changing its triggers")
		r, err := loggedIn(cmd.Context(), cfg, run)
		end()
		if err != nil {
			return explainCapture(err)
		}

		if *asJSON {
			return printJSON(cmd.OutOrStdout(), r)
		}
		if *partitions {
			m.settings.out.Verdict(screen.Good, "", "Every partition of "+r.Table+" has the capture triggers.")
			return nil
		}
		printCaptured(m.settings, r)
		return nil
	}
	return cmd
}

// explainCapture adds an exit code and a hint to an error of migrate capture. If a privilege is missing, the hint asks for the table's owner.
func explainCapture(err error) error {
	explained := explainMigration(err)
	var pg *pgconn.PgError
	var e *exitcode.Error
	denied := errors.As(err, &pg) && pg.Code == pgerr.InsufficientPrivilege && !namesGrant(pg)
	if denied && errors.As(explained, &e) {
		e.Hint = "run it as the owner of the table, or let a DBA run what --sql prints"
	}
	return explained
}

func printCaptured(s *settings, r *migrations.Captured) {
	switch {
	case r.Outbox != "":
		s.out.Verdict(screen.Good, "", "From now on, triggers write each change of "+r.Table+" to "+r.Outbox+".")
	case r.Changed:
		s.out.Verdict(screen.Good, "", "Removed the triggers: changes of "+r.Table+" are no longer written to an outbox.")
	default:
		s.out.Verdict(screen.Good, "", "Nothing to do: "+r.Table+" has no capture triggers.")
	}
	if r.Published > 0 {
		s.out.Say("Wrote the events of %s for which that had failed.", units.Count(r.Published, "earlier change", "earlier changes"))
	}
	if r.Waiting > 0 {
		warn(s.errs, "no event could be written for "+units.Count(r.Waiting, "change", "changes")+" of "+r.Table,
			"SELECT problem FROM tidegate.uncaptured; -- says why")
	}
	if r.Warning != "" {
		s.errs.Warn(r.Warning)
	}
}
