package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// Credentials are what the configuration says about a login at one moment.
type Credentials struct {
	URL      string
	Password string   // replaces that of URL, unless it is empty
	Command  []string // prints the password; may be empty
	Timeout  time.Duration
	URLFirst bool  // URL is tried as it is, and Password or Command only if that login is refused
	InFiles  bool  // URL or Password comes from a file
	Outdated error // why a file could not be read again, so that its last content is used
}

// Postgres remembers which logins have worked, and the passwords that commands have printed. The zero value is ready for concurrent use.
type Postgres struct {
	worked   sync.Map // of names
	commands sync.Map // *command by host, port and user
}

// Do calls connect with a connection string that holds the current credentials, several times if they are refused and may be changing.
// If a login of this name has worked before, a refusal is a *LapsedError. Only credentials from a file or a command may be changing. current is
// called again before each try.
func (p *Postgres) Do(ctx context.Context, name string, current func() Credentials, connect func(conn string) error) error {
	var c Credentials
	mayBeRotating := func(err error) bool { return (c.InFiles || len(c.Command) > 0) && isRefusal(err) }
	err := Retry(ctx, mayBeRotating, func() error {
		c = current()
		if c.URLFirst {
			if err := withoutURL(connect(c.URL)); !isRefusal(err) {
				return err
			}
		}
		return p.try(ctx, c, connect)
	})

	if err == nil {
		p.worked.Store(name, true)
		return nil
	}
	if !isRefusal(err) {
		return err
	}

	if c.Outdated != nil {
		err = fmt.Errorf("%w; %w", err, c.Outdated)
	}
	if _, worked := p.worked.Load(name); worked {
		return &LapsedError{err.Error(), NeedsSecret(err)}
	}
	return err
}

// Prepare waits for the command of c, if it has one. The next login uses the result.
func (p *Postgres) Prepare(ctx context.Context, c Credentials) {
	_ = p.try(ctx, c, func(string) error { return nil })
}

// try logs in once, with the configured password or with that of the command.
// The command is kept for each host, port and user, with the arguments and the timeout of the first call.
func (p *Postgres) try(ctx context.Context, c Credentials, connect func(conn string) error) error {
	if len(c.Command) == 0 {
		return withoutURL(connect(withPassword(c.URL, c.Password)))
	}

	to, err := pgconn.ParseConfig(c.URL)
	if err != nil {
		return withoutURL(err)
	}
	env := []string{"PGHOST=" + to.Host, fmt.Sprint("PGPORT=", to.Port), "PGUSER=" + to.User}
	known, _ := p.commands.LoadOrStore(fmt.Sprint(env), &command{args: c.Command, env: env, timeout: c.Timeout})
	cmd, _ := known.(*command)

	password, err := cmd.get(ctx)
	if err != nil {
		return err
	}
	err = withoutURL(connect(withPassword(c.URL, password)))
	cmd.used(password, err)
	return err
}

var (
	passwordParameter = regexp.MustCompile(`([?&])password=[^&]*`)
	emptyAtEnd        = regexp.MustCompile(`(^|\s)\w+\s*=\s*$`) // this keyword would take what follows as its value
)

// withPassword returns a URL or keyword string with another password, which may contain any character.
// An empty password leaves conn as it is.
func withPassword(conn, password string) string {
	if password == "" {
		return conn
	}
	if !strings.HasPrefix(conn, "postgres://") && !strings.HasPrefix(conn, "postgresql://") {
		return emptyAtEnd.ReplaceAllString(conn, "${0}''") + " password='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(password) + "'"
	}
	parameter := "password=" + strings.ReplaceAll(url.QueryEscape(password), "+", "%20")
	switch conn = strings.TrimRight(conn, "?&"); {
	case passwordParameter.MatchString(conn):
		return passwordParameter.ReplaceAllString(conn, "${1}"+parameter)
	case strings.Contains(conn, "?"):
		return conn + "&" + parameter
	}
	return conn + "?" + parameter
}

// errUnavailable means that there is nothing to log in with.
var errUnavailable = errors.New("get credentials")

func unavailable(why, hint string) error {
	return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("%w: %s", errUnavailable, why), Hint: hint}
}

// withoutURL replaces an error that quotes the connection string. The string itself has been checked, so a file that it names has changed.
func withoutURL(err error) error {
	var parse *pgconn.ParseConfigError
	if !errors.As(err, &parse) {
		return err
	}
	why := "the URL cannot be read"
	if _, cause, isTLS := strings.Cut(parse.Error(), "`: failed to configure TLS"); isTLS {
		why = "configure TLS" + cause
	}
	return unavailable(why, "check the files that postgres.url names")
}

// NeedsSecret reports whether Do has failed in a way that another secret may end. No secret helps against a rule of pg_hba.conf.
func NeedsSecret(err error) bool {
	var (
		lapsed *LapsedError
		server *pgconn.PgError
	)
	switch {
	case errors.As(err, &lapsed):
		return lapsed.secret
	case !isRefusal(err):
		return false
	case errors.As(err, &server):
		return strings.HasPrefix(server.Code, "28") && !strings.Contains(server.Message, "pg_hba.conf") || pgsession.PoolerRefusesSecret(server)
	}
	return true
}

// IsRefusedByPostgres reports whether Do has failed because a login was refused, or because there are no credentials.
func IsRefusedByPostgres(err error) bool { return IsLapsed(err) || isRefusal(err) }

// isRefusal reports whether a login was refused, a certificate was not accepted, or there are no credentials. Unlike NeedsSecret, it includes a
// refusal by pg_hba.conf. It is false for a *LapsedError.
func isRefusal(err error) bool {
	var (
		connect *pgconn.ConnectError
		server  *pgconn.PgError
	)
	switch {
	case !errors.As(err, &connect):
		return errors.Is(err, errUnavailable)
	case errors.As(err, &server):
		return strings.HasPrefix(server.Code, "28") || pgsession.PoolerRefusesLogin(server)
	}
	return isTLSRefusal(err)
}

// isTLSRefusal reports whether one side does not accept the other's certificate.
func isTLSRefusal(err error) bool {
	var (
		untrusted *tls.CertificateVerificationError
		peer      *net.OpError
	)
	return errors.As(err, &untrusted) || errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &x509.CertificateInvalidError{}) ||
		errors.As(err, &peer) && peer.Op == "remote error"
}
