package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const installPostGIS = "run CREATE EXTENSION postgis in this database as a superuser or the service's administrator, then repeat this command"

// migrateCmd holds what the migrate commands share.
type migrateCmd struct {
	settings *settings
	url      string
	// schemas are those that the database's URL names. target sets them.
	schemas []string
}

func newMigrateCmd(s *settings) *cobra.Command {
	m := &migrateCmd{settings: s}
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Create the outbox tables",
		Long: "Creates the tables public.outbox, public.features and public.feature_outbox, and the function tidegate.emit in a schema of its own.\n" +
			"It adds missing columns to the outboxes of an earlier tidegate, and changes no other table that exists.\n" +
			"It uses public also if the URL names another schema, and warns of that.\n" +
			"\n" +
			"The last two tables need the extension PostGIS. If it is missing, they are skipped and reported. If the configuration has an outbox of\n" +
			"kind feature, that is an error.",
	}
	s.addFileFlag(cmd)
	cmd.PersistentFlags().StringVar(&m.url, "url", "", "database URL, instead of postgres.url; no configuration is read then")
	return group(cmd, m.newUpCmd(), m.newStatusCmd(), m.newSQLCmd(), m.newCaptureCmd())
}

// target returns the configuration of the database, and whether it needs PostGIS there.
// With --url it reads no file: only Postgres.URL is set, and spatial is false.
func (m *migrateCmd) target(cmd *cobra.Command, waits pgsession.Waits) (cfg *config.Config, spatial bool, err error) {
	if cmd.Flags().Changed("url") {
		m.schemas = config.NamedSchemas(m.url)
		m.url = config.CleanPostgresURL(m.url)
		if err := config.CheckPostgresURL(m.url); err != nil {
			return nil, false, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--url %w", err), Hint: config.PostgresForm}
		}
		return &config.Config{Postgres: config.Postgres{URL: m.url}, Waits: waits}, false, nil
	}
	cfg, origins, err := m.settings.load(cmd, waits)
	if err != nil {
		return nil, false, err
	}
	m.schemas = origins.NamedSchemas()
	for _, o := range cfg.Outboxes {
		spatial = spatial || o.Kind == "feature"
	}
	return cfg, spatial, nil
}

// warnOfSchema warns if the URL puts another schema before public. "$user", public is PostgreSQL's default, and needs no warning.
func (m *migrateCmd) warnOfSchema() {
	schemas := m.schemas
	if len(schemas) > 1 && schemas[0] == config.UserSchema {
		schemas = schemas[1:]
	}
	if len(schemas) > 0 && schemas[0] != "public" {
		m.settings.errs.Warn("the URL names schema " + schemas[0] + ", but migrate always uses schema public for the outbox tables")
	}
}

// loggedIn calls do with a URL that holds the current credentials, and again if they change meanwhile.
func loggedIn[T any](ctx context.Context, cfg *config.Config, do func(context.Context, string) (T, error)) (result T, err error) {
	err = cfg.Login(ctx, cfg.Postgres.URL, func(url string) error {
		result, err = do(ctx, url)
		return err
	})
	return result, err
}

func (m *migrateCmd) newUpCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Apply pending migrations",
		Long: "Applies pending migrations. It is safe to repeat, and to run twice at the same time: one run waits for the other.\n\n" +
			"With --partition, the outbox tables that it creates are partitioned by created_at. tidegate maintain then creates further partitions\n" +
			"and drops old ones. Tables that exist are not converted.",
		Args: noArgs,
	}

	postgis := cmd.Flags().Bool("postgis", false, "create the extension PostGIS if it is missing, which takes a superuser or the service's administrator")
	partition := cmd.Flags().String("partition", "", "create partitioned outbox tables: "+migrations.Daily+" or "+migrations.Hourly)
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !slices.Contains([]string{"", migrations.Daily, migrations.Hourly}, *partition) {
			return usage(fmt.Sprintf("migrate up: unknown --partition %q", *partition), migrations.Daily+" or "+migrations.Hourly)
		}
		cfg, spatial, err := m.target(cmd, pgsession.Unlimited())
		if err != nil {
			return err
		}
		m.warnOfSchema()

		end := m.settings.working("applying migrations")
		r, err := loggedIn(cmd.Context(), cfg, func(ctx context.Context, url string) (*migrations.Result, error) {
			return migrations.Up(ctx, url, migrations.Options{
				CreatePostGIS:  *postgis,
				RequirePostGIS: spatial,
				Partition:      *partition,
				Waiting:        func() { m.settings.errs.Say("waiting for another migration of this database to end") },
			})
		})
		end()
		if r != nil && (err == nil || len(r.Applied) > 0) { // an error alone leaves nothing to print
			if printErr := m.printApplied(cmd, r, *asJSON, err == nil); printErr != nil {
				return printErr
			}
		}
		return explainMigration(err)
	}
	return cmd
}

// printApplied prints the result of migrate up. complete is false if a later migration has failed, which the caller reports.
func (m *migrateCmd) printApplied(cmd *cobra.Command, r *migrations.Result, asJSON, complete bool) error {
	if asJSON {
		return printJSON(cmd.OutOrStdout(), map[string]any{"applied": migrationNames(r.Applied), "waiting": migrationNames(r.Waiting), "kept": append([]string{}, r.Kept...)})
	}
	out := m.settings.out
	switch {
	case len(r.Applied) == 0 && len(r.Kept) > 0:
		out.Verdict(screen.Doubtful, "", "Nothing was changed.")
	case len(r.Applied) == 0:
		out.Verdict(screen.Good, "", "Nothing to do: the outbox is up to date.")
	case complete:
		out.Verdict(screen.Good, "", "The outbox is ready.")
	}
	var facts screen.Facts
	for _, applied := range r.Applied {
		facts.Add("applied", "%s", describe(applied))
	}
	facts.AddAll("kept", r.Kept...)
	if len(r.Waiting) > 0 {
		facts.Add("left out", "the tables for map features, which are optional. To add them, %s", installPostGIS)
	}
	out.Facts("", facts)
	if complete && cmd.Flags().Changed("url") && slices.Contains(migrationNames(r.Applied), "outbox") {
		at, _ := config.WithoutPasswords(m.url)
		next := "tidegate init --url " + shquote.Quoted(at)
		if len(m.schemas) > 0 { // a search would skip the new outbox or, if the schema is no longer in the URL, take those of all schemas
			next += " --outbox public.outbox"
		}
		out.Next(next)
	}
	return nil
}

// describe returns the name of a migration, and what it creates.
func describe(m migrations.Migration) string {
	return strings.TrimSuffix(m.Name+": "+contents[m.Name], ": ")
}

var contents = map[string]string{
	"outbox":           "the table public.outbox, for your events",
	"features":         "the tables public.features and public.feature_outbox, for map features",
	"emit":             "the function tidegate.emit, which writes an event",
	"place":            "the function tidegate.place, for map features",
	"previous_place":   "the function that records where a map feature was",
	"place_in_degrees": "a correction of tidegate.place",
	"emit_headers":     "a correction of tidegate.emit",
	"uncaptured":       "a table for changes that a capture trigger could not write",
}

func migrationNames(all []migrations.Migration) []string {
	names := []string{}
	for _, m := range all {
		names = append(names, m.Name)
	}
	return names
}

func (m *migrateCmd) newStatusCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Print which migrations have been applied",
		Long:  "Prints the state of each migration: applied, pending, left out or needs postgis. It changes nothing.",
		Args:  noArgs,
	}
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := m.target(cmd, pgsession.Long())
		if err != nil {
			return err
		}
		m.warnOfSchema()
		list, err := loggedIn(cmd.Context(), cfg, func(ctx context.Context, url string) ([]migrations.Status, error) {
			return migrations.List(ctx, url, cfg.Waits)
		})
		if err != nil {
			return explainMigration(err)
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), statusJSON(list))
		}
		printMigrations(m.settings.out, list)
		return nil
	}
	return cmd
}

func printMigrations(out *screen.Screen, list []migrations.Status) {
	var table [][]string
	pending := 0
	for _, s := range list {
		creates := contents[s.Name]
		if s.State == migrations.LeftOut {
			creates = "nothing: tidegate.emit needs tidegate's own public.outbox"
		}
		table = append(table, []string{fmt.Sprint(s.Version), s.Name, s.State, appliedAt(s), creates})
		if s.State == migrations.Pending {
			pending++
		}
	}
	if out.IsTerminal() && pending > 0 { // in a pipe, the header is the first line
		out.Verdict(screen.Doubtful, "", units.Count(pending, "migration is", "migrations are")+" not applied yet.")
	} else if out.IsTerminal() {
		out.Verdict(screen.Good, "", "The outbox is up to date.")
	}
	out.Table([]string{"VERSION", "NAME", "STATE", "APPLIED AT", "CREATES"}, table)
	if pending > 0 {
		out.Next("tidegate migrate up --url OWNER_URL applies the pending ones; those that need PostGIS are only for map features")
	}
}

func statusJSON(list []migrations.Status) []map[string]any {
	all := []map[string]any{}
	for _, s := range list {
		all = append(all, map[string]any{"version": s.Version, "name": s.Name, "state": s.State, "applied_at": appliedAt(s)})
	}
	return all
}

func appliedAt(s migrations.Status) string {
	if s.AppliedAt.IsZero() {
		return ""
	}
	return s.AppliedAt.UTC().Format(time.RFC3339)
}

func (m *migrateCmd) newSQLCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sql",
		Short: "Print the migrations as SQL, for a DBA or for your migration tool",
		Long: "Prints the migrations as SQL for psql. The script is safe to repeat. The command connects to no database.\n\n" +
			"With --plain, it prints only the table public.outbox and the function tidegate.emit, without BEGIN and COMMIT. That is one migration\n" +
			"for goose, golang-migrate, Flyway or a similar tool. A later tidegate migrate up recognizes it.",
		Example: "  tidegate migrate sql | psql \"$DATABASE_URL\"\n  tidegate migrate sql --plain > migrations/00002_outbox.sql",
		Args:    noArgs,
	}
	postgis := cmd.Flags().Bool("postgis", false, "also create the extension PostGIS")
	plain := cmd.Flags().Bool("plain", false, "only the plain outbox, for your own migration tool")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *plain && *postgis {
			return usage("migrate sql: --plain has no tables that need PostGIS", "leave out --plain or --postgis")
		}
		script, err := migrations.Script(*postgis)
		if *plain {
			script, err = migrations.PlainScript()
		}
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), map[string]string{"sql": script})
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), script)
		return err
	}
	return cmd
}

// explainMigration adds an exit code and a hint to the error of a migration. nil and a cancellation stay as they are. The cases for a missing
// privilege (42501) go from the most specific to the least. 0A000 and 58P01 are taken for an extension that is not installed, and 55P03 is a lock
// timeout.
func explainMigration(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	var refused *migrations.CaptureError
	if errors.As(err, &refused) {
		return &exitcode.Error{Code: exitcode.Usage, Err: refused, Hint: refused.Hint}
	}
	e := &exitcode.Error{Code: exitcode.Postgres, Err: pgsession.OneLine(err)}
	pg, _ := errors.AsType[*pgconn.PgError](pgsession.Decisive(err))
	_, whileConnecting := errors.AsType[*pgconn.ConnectError](err)
	switch {
	case errors.Is(err, migrations.ErrNoPostGIS):
		e.Err, e.Hint = err, installPostGIS
	case errors.Is(err, migrations.ErrNewer):
		e.Hint = "run this command with the newer tidegate; nothing was changed"
	case pg != nil && (pg.Code == "0A000" || pg.Code == "58P01"):
		e.Hint = "install PostGIS on the database server, such as: apt-get install postgresql-15-postgis-3"
	case pg != nil && pg.Code == pgerr.InsufficientPrivilege && errors.As(err, new(migrations.CreatePostGISError)):
		e.Hint = installPostGIS
	case namesGrant(pg) && errors.As(err, new(migrations.NotOwnerError)):
		e.Hint = "run it as the owner of the database, with --url. If this role only has to see that no migration is pending: " + pg.Hint
	case namesGrant(pg):
		e.Hint = pg.Hint
	case pg != nil && pg.Code == pgerr.InsufficientPrivilege && !whileConnecting:
		e.Hint = "run it as the owner of the database, with --url, or let a DBA run what tidegate migrate sql prints. " +
			"Another role that is to own a new outbox needs CREATE on the database and on the schema public"
	case pg != nil && pg.Code == "55P03":
		e.Hint = "a long transaction uses the table: run it again later"
	default:
		e.Hint = errorpolicy.ConnectHint(err, "postgres.url (or --url)")
	}
	return e
}

// namesGrant reports whether a migration was refused with the missing grant as its hint.
func namesGrant(pg *pgconn.PgError) bool {
	return pg != nil && pg.Code == pgerr.InsufficientPrivilege && pg.SchemaName == migrations.Schema
}
