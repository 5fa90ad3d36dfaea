package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// initFlags holds the flags of init.
type initFlags struct {
	settings *settings

	url, output, provider, role, format, kind, passwordFile string
	outboxes, tables                                        []string
	force, sql, nats, namesSlot, annotated                  bool
	// mayBeAway is set if url is that of --postgres-url, with which a file can also be written for a database that cannot be searched.
	mayBeAway bool
	// former is what the file says that --force overwrites.
	former config.Former
	// given holds all flags, among them those that say where NATS is.
	given *pflag.FlagSet
	// name is the value for source.name, or "".
	name string
}

func newInitCmd(s *settings) *cobra.Command {
	f := initFlags{settings: s}
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Write a configuration file, or the SQL and NATS permissions that tidegate needs",
		Long: "Writes a configuration file. With --url it searches a database for outbox tables, and guesses their mapping from their definitions\n" +
			"and a sample of rows. It changes nothing in the database. If NATS is a cluster of three JetStream servers, a new stream gets three replicas.\n" +
			"\n" +
			"If nothing shows which rows are to be published, or what polling has to write, it asks. Without a terminal it writes the question\n" +
			"and its answers into the file, which no command accepts until you have chosen one.\n" +
			"\n" +
			"With --sql or --nats it reads a configuration instead, and prints SQL for a DBA, or the permissions of a nats-server user: the least\n" +
			"that the commands need. It connects to no server.",
		Args: noArgs,
		Example: "  tidegate init --url 'postgres://me@db.example:5432/app?sslmode=verify-full' --role tidegate --password-file tidegate.password\n" +
			"  tidegate init --url postgres://localhost/app --nats-url nats://localhost:4222 --source-kind poll --outbox shop.changes\n" +
			"  tidegate init --url postgres://localhost/gis --table piers --table roads\n" +
			"  tidegate init --url postgres://localhost/app --table 'shop.*'\n" +
			"  tidegate init --sql --provider rds > grants.sql\n" +
			"  tidegate init --nats > tidegate-user.conf",
	}
	s.addFlags(cmd)
	flags := cmd.Flags()
	f.given = flags
	flags.StringVar(&f.url, "url", "", "look for outboxes in this database")
	flags.StringArrayVar(&f.outboxes, "outbox", nil, "with --url: take this table instead of searching; may be repeated")
	flags.StringArrayVar(&f.tables, "table", nil, "with --url: publish the changes of this table or GIS layer, which needs no outbox, or of all tables of 'schema.*'; may be repeated")
	flags.StringVar(&f.kind, "source-kind", "", "wal (a replication slot) or poll (default that of the file; else wal, unless the provider allows no slot or rows are due later)")
	flags.StringVar(&f.name, "source-name", "", "the source's name, which is part of every message id (default the database's name)")
	flags.StringVarP(&f.output, "output", "o", "", `file to write, - for standard output (default `+config.DefaultFile+`; with --sql or --nats -)`)
	flags.BoolVar(&f.force, "force", false, "overwrite an existing file, and keep its source kind")
	flags.BoolVar(&f.annotated, "annotated", false, "write every key with its explanation and default, not only what was decided")
	flags.BoolVar(&f.sql, "sql", false, "write the SQL that creates role, grants, and the publication or indexes")
	flags.StringVar(&f.provider, "provider", "", "where PostgreSQL runs: "+strings.Join(grants.Providers(), ", ")+" (default self; with --url detected)")
	flags.StringVar(&f.role, "role", "", "the role that tidegate logs in as (default the one in the URL, else "+grants.DefaultName+")")
	flags.StringVar(&f.passwordFile, "password-file", "", "file with the password of --role; if it is missing, a random one is written, which the SQL sets")
	flags.BoolVar(&f.nats, "nats", false, "write the permissions of the NATS user")
	flags.StringVar(&f.format, "format", "server", "with --nats: server (for nats-server's configuration) or nsc (for its JWT tool)")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if given := cmd.Flag("postgres-url"); f.url == "" && given.Changed && !f.sql && !f.nats {
			f.url, f.mayBeAway = given.Value.String(), len(f.outboxes)+len(f.tables) == 0
		}
		if err := f.check(*asJSON); err != nil {
			return err
		}
		if f.sql || f.nats {
			return f.writeAccess(cmd, s)
		}
		return f.writeConfig(cmd, *asJSON)
	}
	return cmd
}

// check refuses flags that do not fit together.
func (f *initFlags) check(asJSON bool) error {
	usage := func(problem, hint string) error {
		return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("init: " + problem), Hint: hint}
	}
	switch reads := f.sql || f.nats; {
	case f.sql && f.nats:
		return usage("--sql and --nats were both given", "run the command once for each")
	case reads && f.url != "":
		return usage("--url writes a new configuration, but --sql and --nats read an existing one", "first tidegate init --url, then tidegate init --sql")
	case reads && (asJSON || f.annotated || f.kind != "" || f.passwordFile != ""):
		return usage("--json, --annotated, --source-kind and --password-file apply to a new configuration, not to --sql or --nats", "leave them out")
	case reads && f.name != "":
		return usage("--source-name applies to a new configuration, not to --sql or --nats", "leave it out")
	case f.name != "" && !sourceName.MatchString(f.name):
		return usage("--source-name must be 1 to 64 letters, digits, _ or -", "use --source-name "+suggestSource(f.name))
	case f.passwordFile != "" && f.role == "":
		return usage("--password-file needs a role", "add --role "+grants.DefaultName)
	case f.url == "" && len(f.outboxes) > 0:
		return usage("--outbox needs a database", "add --url")
	case f.url == "" && len(f.tables) > 0:
		return usage("--table needs a database", "add --url")
	}
	if f.kind = cmp.Or(f.kind, os.Getenv("TIDEGATE_SOURCE_KIND")); f.kind != "" && f.kind != "wal" && f.kind != "poll" {
		return usage(fmt.Sprintf("unknown source kind %q", f.kind), "wal or poll")
	}
	return nil
}

// writeAccess writes the SQL or the NATS permissions for an existing configuration.
func (f *initFlags) writeAccess(cmd *cobra.Command, s *settings) error {
	cfg, _, err := s.load(cmd)
	if err != nil {
		return err
	}
	text, err := f.access(cfg, configFlag(cmd.Flag("config").Value.String()))
	if err != nil {
		return err
	}
	name := cmp.Or(f.output, "-")
	if err = f.write(cmd, name, text); err == nil && name != "-" {
		s.errs.Verdict(screen.Good, "", "Wrote "+name+".")
		if f.sql {
			s.errs.Next("run it with psql in the database; if it needs another role, it says which")
		} else {
			s.errs.Next("give these permissions to the users in NATS; docs/security.md shows how")
		}
	}
	return err
}

// writeConfig writes a new configuration, and reports what it contains.
func (f *initFlags) writeConfig(cmd *cobra.Command, asJSON bool) error {
	f.url = config.CleanPostgresURL(f.url)
	given, err := f.givenKeys(cmd)
	if err != nil {
		return err
	}
	f.namesSlot = given.Values["slot.name"] != ""
	r := &initReport{File: cmp.Or(f.output, config.DefaultFile), Outboxes: []foundOutbox{}, Skipped: []skippedTable{}}
	_, missing := os.Lstat(r.File)
	refused := missing == nil && r.File != "-" && !f.force // no answer is asked for a file that will not be written
	ask := newPrompter(cmd.InOrStdin(), cmd.ErrOrStderr(), asJSON || refused)
	if f.force && r.File != "-" {
		f.former = config.ReadFormer(r.File)
	}
	if f.kind == "" && f.former.Kind == "poll" {
		f.kind = f.former.Kind
		given.Notes = append(given.Notes, "The file had source.kind: poll, which was kept. For a slot, add --source-kind wal.")
	}
	d, err := f.draft(cmd.Context(), ask, r)
	if err != nil && f.mayBeAway && cmd.Context().Err() == nil {
		given.Notes = append(given.Notes, "The database of --postgres-url was not searched for outboxes: "+oneLine(err).Error()+
			". To search it, run init again with --force --url URL.")
		f.url, *r = "", initReport{File: r.File, Outboxes: []foundOutbox{}, Skipped: []skippedTable{}}
		d, err = f.draft(cmd.Context(), ask, r)
	}
	if err != nil {
		return err
	}
	d.Annotated = f.annotated
	maps.Copy(d.Values, given.Values)
	if f.name != "" {
		d.Values["source.name"] = f.name
	}
	d.Notes = append(d.Notes, given.Notes...)
	if f.url != "" || given.Values["nats.url"] != "" {
		addReplicas(cmd, &d)
	}
	newPasswordFile, err := f.addPassword(&d, r)
	if err != nil {
		return err
	}
	r.Notes, r.SourceKind = append([]string{}, d.Notes...), cmp.Or(d.Values["source.kind"], "wal")
	d.Notes = append(d.Notes, r.omittedNotes()...)
	var page strings.Builder
	if err := d.Write(&page); err != nil {
		return err
	}
	if r.File != "-" {
		r.Next = f.next(r)
	}
	err = withPassword(newPasswordFile, func() error {
		if asJSON && r.File == "-" {
			r.Config = page.String()
			return nil
		}
		return f.write(cmd, r.File, page.String())
	})
	if err != nil {
		return err
	}
	delete(d.Values, "postgres.password_file") // the preview logs in with --url
	d.Outboxes = slices.DeleteFunc(d.Outboxes, func(o config.DraftItem) bool { return len(o.Questions) > 0 })
	page.Reset()
	if err := d.Write(&page); err != nil {
		return err
	}
	r.preview(cmd.Context(), page.String(), f.url)
	if asJSON {
		return printJSON(cmd.OutOrStdout(), r)
	}
	r.print(f.settings.errs)
	return nil
}

var natsLogin = regexp.MustCompile(`[^/,]*@`)

// givenKeys returns the keys that flags such as --nats-url set, without their secrets.
func (f *initFlags) givenKeys(cmd *cobra.Command) (d config.Draft, err error) {
	if d.Values, err = config.FlagValues(cmd.Flags()); err != nil {
		return d, err
	}
	if servers := d.Values["nats.url"]; natsLogin.MatchString(servers) {
		d.Values["nats.url"] = natsLogin.ReplaceAllString(servers, "")
		d.Notes = append(d.Notes, "The NATS login was left out: set nats.user and nats.password_file, or nats.token_file.")
	}
	if conn := d.Values["postgres.url"]; conn != "" {
		var hadPassword bool
		if d.Values["postgres.url"], hadPassword, err = loginAs(conn, f.role); hadPassword {
			d.Notes = append(d.Notes, "The password of --postgres-url was left out: set PGPASSWORD, PGPASSFILE or postgres.url_file.")
		}
	}
	return d, err
}

// access returns the SQL or the NATS permissions that the configured bridge needs.
func (f *initFlags) access(cfg *config.Config, flags string) (string, error) {
	if f.sql {
		return grants.SQL(cfg, grants.SQLOptions{Role: f.role, Provider: f.provider, Flags: flags})
	}
	p, err := grants.NATS(cfg)
	if err != nil {
		return "", err
	}
	switch f.format {
	case "server":
		return p.ServerConf(), nil
	case "nsc":
		return p.NSC(), nil
	}
	return "", &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("init: unknown --format %q", f.format), Hint: "server or nsc"}
}

func (f *initFlags) write(cmd *cobra.Command, name, text string) error {
	if name == "-" {
		_, err := io.WriteString(cmd.OutOrStdout(), text)
		return err
	}
	return writeNew(name, text, 0o644, f.force)
}

// writeNew writes a file. It overwrites an existing one only if force is set.
func writeNew(name, text string, perm fs.FileMode, force bool) error {
	mode := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if force {
		mode = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}
	file, err := os.OpenFile(name, mode, perm)
	if errors.Is(err, fs.ErrExist) {
		return &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("write %s: the file exists", name),
			Hint: "--force overwrites it, -o FILE writes another file, -o - prints to standard output",
		}
	}
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("write %s: %w", name, err)}
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}
