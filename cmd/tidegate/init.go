package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// initFlags holds the flags of init. Nothing changes them after they are parsed.
type initFlags struct {
	url, output, provider, role, format, kind, name, passwordFile string
	outboxes, tables                                              []string
	force, sql, nats, annotated                                   bool
}

// plainFormat is the value of --format with which --sql prints only statements.
const plainFormat = "plain"

func newInitCmd(s *settings) *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Write a configuration file, or the SQL and NATS permissions that tidegate needs",
		Long: "Writes a configuration file. With --url it searches a database for outbox tables, and guesses their mapping from their definitions\n" +
			"and a sample of rows. It changes nothing in the database. If NATS is a cluster of three JetStream servers, a new stream gets three replicas.\n" +
			"If the URL names schemas, with schema, currentSchema or search_path, it takes only their outboxes. --outbox and --table win over that.\n" +
			"\n" +
			"If a wrong guess would lose events, leak data or publish too early, it asks. Without a terminal it writes the question\n" +
			"and its answers into the file, which no command accepts until you have chosen one.\n" +
			"\n" +
			"With --sql or --nats it reads a configuration instead, and prints SQL for a DBA, or the permissions of a nats-server user: the least\n" +
			"that the commands need. It connects to no server. The SQL is a script that begins with a list of its effects, and may be run again.\n" +
			"With --format plain, it is only the statements of a first set-up, for a review or a migration.",
		Args: noArgs,
		Example: "  tidegate init --url 'postgres://me@db.example:5432/app?sslmode=verify-full' --role tidegate --password-file tidegate.password\n" +
			"  tidegate init --url postgres://localhost/app --nats-url nats://localhost:4222 --source-kind poll --outbox shop.changes\n" +
			"  tidegate init --url postgres://localhost/gis --table piers --table roads\n" +
			"  tidegate init --url postgres://localhost/app --table 'shop.*'\n" +
			"  tidegate init --sql --provider rds > grants.sql\n" +
			"  tidegate init --sql --format plain\n" +
			"  tidegate init --nats > tidegate-user.conf",
	}

	s.addFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.url, "url", "", "look for outboxes in this database")
	flags.StringArrayVar(&f.outboxes, "outbox", nil, "with --url: take this table instead of searching; may be repeated")
	flags.StringArrayVar(&f.tables, "table", nil, "with --url: publish the changes of this table or GIS layer, which needs no outbox, or of all tables of 'schema.*'; may be repeated")
	flags.StringVar(&f.kind, "source-kind", "", "wal (a replication slot) or poll (default that of the file; else wal, unless the provider allows no slot or rows are due later)")
	flags.StringVar(&f.name, "source-name", "", "the source's name, which is part of every message id (default the database's name)")
	flags.StringVarP(&f.output, "output", "o", "", `file to write, - for standard output (default `+config.DefaultFile+`; with --sql or --nats -)`)
	flags.BoolVar(&f.force, "force", false, "overwrite an existing file, and keep its source kind and the keys of its outboxes and tables")
	flags.BoolVar(&f.annotated, "annotated", false, "write every key with its explanation and default, not only what was decided")
	flags.BoolVar(&f.sql, "sql", false, "write the SQL that creates role, grants, and the publication or indexes")
	flags.StringVar(&f.provider, "provider", "", "where PostgreSQL runs: "+strings.Join(grants.Providers(), ", ")+" (default: --url and the script of --sql detect it; else self)")
	flags.StringVar(&f.role, "role", "", "the role that tidegate logs in as (default the one in the URL, else "+grants.DefaultName+")")
	flags.StringVar(&f.passwordFile, "password-file", "", "file with the password of --role; if it is missing, a random one is written, which the SQL sets")
	flags.BoolVar(&f.nats, "nats", false, "write the permissions of the NATS user")
	flags.StringVar(&f.format, "format", "", "with --sql: plain (only the statements of a first set-up, in place of the script); "+
		"with --nats: server (the default, for nats-server's configuration) or nsc (a script for operator mode, which uses .creds files)")
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := f.check(cmd, *asJSON); err != nil {
			return err
		}
		if f.readsConfig() {
			return f.writeAccess(cmd, s)
		}

		options, err := f.options(cmd)
		if err != nil {
			return err
		}
		return writeConfig(cmd, s, options)
	}
	return cmd
}

// readsConfig reports whether init reads a configuration, and writes none.
func (f *initFlags) readsConfig() bool {
	return f.sql || f.nats
}

// database returns the URL of the database to search, or "". borrowed means that it is that of --postgres-url.
func (f *initFlags) database(cmd *cobra.Command) (url string, borrowed bool) {
	postgresURL := cmd.Flag("postgres-url")
	if f.url != "" || !postgresURL.Changed || f.readsConfig() {
		return f.url, false
	}
	return postgresURL.Value.String(), true
}

func (f *initFlags) sourceKind() string {
	return cmp.Or(f.kind, os.Getenv("TIDEGATE_SOURCE_KIND"))
}

// check refuses flags that do not fit together.
func (f *initFlags) check(cmd *cobra.Command, asJSON bool) error {
	url, _ := f.database(cmd)
	kind := f.sourceKind()
	shapesNewConfig := asJSON || f.annotated || f.kind != "" || f.passwordFile != ""

	switch {
	case f.sql && f.nats:
		return usage("init: --sql and --nats were both given", "run the command once for each")
	case f.readsConfig() && url != "":
		return usage("init: --url writes a new configuration, but --sql and --nats read an existing one", "first tidegate init --url, then tidegate init --sql")
	case f.readsConfig() && shapesNewConfig:
		return usage("init: --json, --annotated, --source-kind and --password-file apply to a new configuration, not to --sql or --nats", "leave them out")
	case f.readsConfig() && f.name != "":
		return usage("init: --source-name applies to a new configuration, not to --sql or --nats", "leave it out")
	case f.name != "" && f.name != setup.SourceName(f.name):
		return usage("init: --source-name must be 1 to 64 letters, digits, _ or -", "use --source-name "+setup.SourceName(f.name))
	case f.passwordFile != "" && f.role == "":
		return usage("init: --password-file needs a role", "add --role "+grants.DefaultName)
	case url == "" && len(f.outboxes) > 0:
		return usage("init: --outbox needs a database", "add --url")
	case url == "" && len(f.tables) > 0:
		return usage("init: --table needs a database", "add --url")
	case kind != "" && kind != "wal" && kind != "poll":
		return usage(fmt.Sprintf("init: unknown source kind %q", kind), "wal or poll")
	}
	return nil
}

// options returns what the flags ask of a new configuration.
func (f *initFlags) options(cmd *cobra.Command) (setup.Options, error) {
	keys, err := config.FlagValues(cmd.Flags())
	if err != nil {
		return setup.Options{}, err
	}

	url, borrowed := f.database(cmd)
	namesTables := len(f.outboxes)+len(f.tables) > 0
	return setup.Options{
		File:             cmp.Or(f.output, config.DefaultFile),
		Force:            f.force,
		Annotated:        f.annotated,
		URL:              config.CleanPostgresURL(url),
		Schemas:          config.NamedSchemas(url),
		SearchIsOptional: borrowed && !namesTables,
		Outboxes:         f.outboxes,
		Tables:           f.tables,
		Kind:             f.sourceKind(),
		SourceName:       f.name,
		Provider:         f.provider,
		Role:             f.role,
		PasswordFile:     f.passwordFile,
		Keys:             keys,
		Command:          sameCommand(cmd),
		Waits:            pgsession.Brief(),
	}, nil
}

// writeConfig writes a new configuration, and reports what it contains.
func writeConfig(cmd *cobra.Command, s *settings, o setup.Options) error {
	ctx := cmd.Context()

	stop := func() {}
	if o.URL != "" {
		stop = s.working("searching the database for outboxes")
	}
	facts, err := setup.Read(ctx, o, cmd.Flags())
	stop()
	if err != nil {
		return err
	}

	quiet := s.json || wouldRefuse(o.File, o.Force) // no answer is asked for a file that will not be written
	result, err := newPrompter(cmd.InOrStdin(), cmd.ErrOrStderr(), quiet).decide(ctx, facts, o)
	if leftOut, is := errors.AsType[*setup.LeftOutError](err); is {
		printLeftOut(s.errs, leftOut.Tables)
	}
	if err != nil {
		return err
	}

	if err := writeDraft(cmd, result, o, s.json); err != nil {
		return err
	}

	result.Preview(ctx, o.Waits)
	if s.json {
		return printJSON(cmd.OutOrStdout(), result.Report)
	}
	printInitReport(s.errs, result.Report)
	return nil
}

// writeAccess writes the SQL or the NATS permissions for an existing configuration.
func (f *initFlags) writeAccess(cmd *cobra.Command, s *settings) error {
	cfg, _, err := s.load(cmd, pgsession.Brief())
	if err != nil {
		return err
	}
	text, err := f.access(cfg, setup.ConfigFlag(cmd.Flag("config").Value.String()))
	if err != nil {
		return err
	}

	if f.nats && cfg.NATS.CredsFile != "" && !cmd.Flag("format").Changed {
		s.errs.Warn("the NATS login is a .creds file, so the server's file has no users: add --format nsc")
	}
	if f.sql && !slices.Contains([]string{"", plainFormat, "server", "nsc"}, f.format) {
		s.errs.Warn(fmt.Sprintf("unknown --format %q, so this is the script: for only its statements, use --format plain", f.format))
	}

	name := cmp.Or(f.output, setup.Stdout)
	if err := writeOutput(cmd, name, text, f.force); err != nil {
		return err
	}
	if name == setup.Stdout {
		return nil
	}

	s.errs.Verdict(screen.Good, "", "Wrote "+name+".")
	switch {
	case !f.sql:
		s.errs.Next("give these permissions to the users in NATS; docs/security.md shows how")
	case f.format == plainFormat:
		s.errs.Next("run it in the database, in one transaction; its comments say what remains to do")
	default:
		s.errs.Next("run it with psql in the database; if it needs another role, it says which")
	}
	return nil
}

// access returns the SQL or the NATS permissions that the configured bridge needs.
// flags is the --config flag for the commands that the SQL mentions, or "".
func (f *initFlags) access(cfg *config.Config, flags string) (string, error) {
	if f.sql {
		options := grants.SQLOptions{Role: f.role, Provider: f.provider, Flags: flags}
		if f.format == plainFormat {
			return grants.Plain(cfg, options)
		}
		return grants.SQL(cfg, options)
	}

	p, err := grants.NATS(cfg)
	if err != nil {
		return "", err
	}
	switch f.format {
	case "", "server":
		return p.ServerConf(), nil
	case "nsc":
		return p.NSC(), nil
	}
	return "", &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("init: unknown --format %q", f.format), Hint: "server or nsc"}
}
