package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// initFlags holds the flags of init.
type initFlags struct {
	url, output, provider, role, format string
	force, sql, nats                    bool
}

func newInitCmd(s *settings) *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Write a configuration file, or the SQL and NATS permissions that tidegate needs",
		Long: "Writes a configuration file that explains every key. With --url it searches a database for outbox tables (tidegate's own, Debezium's,\n" +
			"and tables that refer to a PostGIS table by id and version) and adds them to the file. It changes nothing in the database. A table\n" +
			"that is named like an outbox, but whose columns are not all recognized, is added as a comment for you to complete. For services\n" +
			"without logical slots (heroku, timescale; render until they are enabled) it sets source.kind: poll.\n" +
			"\n" +
			"With --sql or --nats it reads a configuration instead, and prints SQL for a DBA, or the permissions of a nats-server user: the least\n" +
			"that the commands need. It connects to no server.",
		Args: noArgs,
		Example: "  tidegate init --url 'postgres://me@db.example:5432/app?sslmode=verify-full' --role tidegate\n" +
			"  tidegate init --sql --provider rds > grants.sql\n" +
			"  tidegate init --nats > tidegate-user.conf",
	}
	s.addFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.url, "url", "", "look for outboxes in this database")
	flags.StringVarP(&f.output, "output", "o", "", `file to write, - for standard output (default `+config.DefaultFile+`; with --sql or --nats -)`)
	flags.BoolVar(&f.force, "force", false, "overwrite an existing file")
	flags.BoolVar(&f.sql, "sql", false, "write the SQL that creates role, grants, and the publication or indexes")
	flags.StringVar(&f.provider, "provider", "", "where PostgreSQL runs: "+strings.Join(grants.Providers(), ", ")+" (default self; with --url detected)")
	flags.StringVar(&f.role, "role", "", "the role that tidegate logs in as (default the one in the URL, else "+grants.DefaultName+")")
	flags.BoolVar(&f.nats, "nats", false, "write the permissions of the NATS user")
	flags.StringVar(&f.format, "format", "server", "with --nats: server (for nats-server's configuration) or nsc (for its JWT tool)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		text, err := f.text(cmd, s)
		if err != nil {
			return err
		}
		return f.write(cmd, text)
	}
	return cmd
}

// text returns the requested output.
func (f *initFlags) text(cmd *cobra.Command, s *settings) (string, error) {
	switch {
	case f.sql && f.nats:
		return "", &exitcode.Error{Code: exitcode.Usage, Err: errors.New("init: --sql and --nats were both given"), Hint: "run the command once for each"}
	case f.sql || f.nats:
		if f.url != "" {
			return "", &exitcode.Error{
				Code: exitcode.Usage, Err: errors.New("init: --url writes a new configuration, but --sql and --nats read an existing one"),
				Hint: "first tidegate init --url, then tidegate init --sql",
			}
		}
		cfg, _, err := s.load(cmd)
		if err != nil {
			return "", err
		}
		return f.access(cfg)
	}
	var page bytes.Buffer
	f.url = config.CleanPostgresURL(f.url)
	given, err := f.givenKeys(cmd)
	if err != nil {
		return "", err
	}
	d, err := f.draft(cmd.Context(), cmd.ErrOrStderr())
	if err == nil {
		maps.Copy(d.Values, given.Values)
		d.Notes = append(d.Notes, given.Notes...)
		for _, note := range given.Notes {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		err = d.Write(&page)
	}
	return page.String(), err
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
func (f *initFlags) access(cfg *config.Config) (string, error) {
	if f.sql {
		return grants.SQL(cfg, grants.SQLOptions{Role: f.role, Provider: f.provider})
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

func (f *initFlags) write(cmd *cobra.Command, text string) error {
	name := f.output
	if name == "" {
		name = config.DefaultFile
		if f.sql || f.nats {
			name = "-"
		}
	}
	if name == "-" {
		_, err := io.WriteString(cmd.OutOrStdout(), text)
		return err
	}
	if err := writeNew(name, text, f.force); err != nil {
		return err
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "wrote %s\n", name)
	return err
}

// writeNew writes a file. It overwrites an existing one only if force is set.
func writeNew(name, text string, force bool) error {
	mode := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if force {
		mode = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}
	file, err := os.OpenFile(name, mode, 0o644)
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
