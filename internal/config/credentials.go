package config

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
)

const passwordCommand = "postgres.password_command"

// credentials is what a process learns about its secrets after Load.
type credentials struct {
	files    map[string]string // the regular files that secrets were read from, by key; a pipe can be read only once
	last     sync.Map          // the last valid content of each, by key
	postgres login.Postgres
	refusals login.Refusals

	// ofOtherUser means that the password, or its command, was configured for another user than postgres.url has now.
	ofOtherUser bool

	toPostgres, toNATS login.Attempts
}

// Login calls connect with the current form of url, which is one of the URLs in c.Postgres. See login.Postgres.Do.
// It records the outcome for ConnectionFaults and Supervise. A failure of lookup_url counts for neither.
func (c *Config) Login(ctx context.Context, url string, connect func(url string) error) error {
	return c.logIn(ctx, url, url, connect)
}

// ReplicationLogin is Login for replication, which a server may refuse although it accepts the same login for SQL.
func (c *Config) ReplicationLogin(ctx context.Context, url string, connect func(url string) error) error {
	return c.logIn(ctx, "replication "+url, url, connect)
}

// logIn is Login, and records the outcome under name.
func (c *Config) logIn(ctx context.Context, name, url string, connect func(url string) error) error {
	if c.credentials == nil {
		return connect(url)
	}

	err := c.credentials.postgres.Do(ctx, name, func() login.Credentials { return c.currentPostgres(url) }, connect)
	isPrimary := url == c.Postgres.URL || url == c.Postgres.ReplicationURL // the primary stands in for lookup_url
	if isPrimary {
		c.credentials.toPostgres.Record(name, err)
	}

	isRefusal := err != nil && login.NeedsSecret(err)
	isOutage := err != nil && !isRefusal && ctx.Err() == nil
	switch {
	case err == nil, isOutage: // an outage between two refusals does not count as refused time
		c.credentials.refusals.Accepted(url)
	case isRefusal && isPrimary:
		c.credentials.refusals.Refused(url, c.postgresLimit(url), exitcode.Postgres, err)
	}
	return err
}

// NATSLogin records the result of an attempt to connect to NATS, for Supervise and ConnectionFaults.
// Unlike in Login, only a success ends a run of refusals; an outage does not.
func (c *Config) NATSLogin(err error) {
	if c.credentials == nil {
		return
	}
	c.credentials.toNATS.Record("nats", err)
	switch {
	case err == nil:
		c.credentials.refusals.Accepted("nats")
	case login.IsNATSRefusal(err):
		c.credentials.refusals.Refused("nats", login.Limit(c.natsSecretFile()), exitcode.NATS, fmt.Errorf("connect to NATS: %w", err))
	}
}

// ConnectionFaults returns why the latest attempts to connect to each server have failed.
func (c *Config) ConnectionFaults() (postgres, nats login.Fault) {
	if c.credentials == nil {
		return "", ""
	}
	now := time.Now()
	return c.credentials.toPostgres.Fault(now), c.credentials.toNATS.Fault(now)
}

// Supervise runs a service until a login has been refused for so long that only a new start may help. See login.Refusals.
func (c *Config) Supervise(ctx context.Context, run func(context.Context) error) error {
	if c.credentials == nil {
		return run(ctx)
	}
	return c.credentials.refusals.Supervise(ctx, run)
}

// postgresLimit returns the login.Limit of the place from which url gets its password. That is how long Supervise lets refusals go on.
func (c *Config) postgresLimit(url string) time.Duration {
	now := c.currentPostgres(url)
	switch {
	case len(now.Command) > 0:
		return login.Forever
	case now.Password != "":
		return login.Limit(c.credentials.files["postgres.password"])
	case os.Getenv("PGPASSWORD") != "":
		return login.Limit("")
	}
	return login.Limit(c.credentials.files[c.Postgres.keyOf(url)])
}

// natsSecretFile returns the file with the secret for NATS, or "" if it is in none.
func (c *Config) natsSecretFile() string {
	switch n, files := c.NATS, c.credentials.files; {
	case strings.Contains(n.URL, "@"):
		return files["nats.url"]
	case n.Password != "":
		return files["nats.password"]
	case n.Token != "":
		return files["nats.token"]
	default:
		return cmp.Or(n.CredsFile, n.NKeyFile, n.TLS.Key)
	}
}

// AwaitPassword runs postgres.password_command, for a caller whose own time limits may be too short for it. Login reports a failure.
func (c *Config) AwaitPassword(ctx context.Context) {
	if c.credentials != nil {
		c.credentials.postgres.Prepare(ctx, c.currentPostgres(c.Postgres.URL))
	}
}

// keyOf returns the key that has this URL.
func (p Postgres) keyOf(url string) string {
	switch url {
	case p.URL:
		return "postgres.url"
	case p.ReplicationURL:
		return "postgres.replication_url"
	case p.LookupURL:
		return "postgres.lookup_url"
	}
	return ""
}

// currentPostgres returns what a login with url needs now: the present content of files, and the password or its command.
// It reads the files at each call. One that is not valid sets Outdated, and its last valid content is used. c.credentials must not be nil.
func (c *Config) currentPostgres(url string) (now login.Credentials) {
	p, path := c.Postgres, c.Postgres.keyOf(url)
	now.URL, now.Outdated = c.current(path, url)
	now.InFiles = c.InFile(path) || c.InFile("postgres.password")

	own := parsed(url)
	if own.Password != "" && own.User != parsed(p.URL).User { // postgres.password is not for another user
		return now
	}

	password, err := c.current("postgres.password", p.Password)
	now.Password = password
	now.URLFirst = c.credentials.ofOtherUser && own.Password != ""
	now.Outdated = cmp.Or(err, now.Outdated)
	now.Command, now.Timeout = p.PasswordCommand, p.PasswordTimeout
	return now
}

// parsed returns the settings of a URL, or none if it cannot be read.
func parsed(url string) *pgconn.Config {
	c, _ := pgconn.ParseConfig(url)
	return cmp.Or(c, &pgconn.Config{})
}

// CurrentNATS returns c.NATS with the secrets that its files hold now. If a file is not valid, the error says so, and its last valid
// content is used.
func (c *Config) CurrentNATS() (NATS, error) {
	var errs [3]error
	n := c.NATS
	n.URL, errs[0] = c.current("nats.url", n.URL)
	n.Password, errs[1] = c.current("nats.password", n.Password)
	n.Token, errs[2] = c.current("nats.token", n.Token)
	return n, errors.Join(errs[:]...)
}

// InFile reports whether the secret with this key is read again from a file.
func (c *Config) InFile(path string) bool {
	return c.credentials != nil && c.credentials.files[path] != ""
}

// current reads the secret with the key path again from its file, and remembers a valid value. With an error it returns the last valid one.
// loaded is the value that Load has read, which is the result if the secret is in no file. It is safe for concurrent use.
func (c *Config) current(path, loaded string) (string, error) {
	if !c.InFile(path) {
		return loaded, nil
	}
	text, err := readAgain(path, c.credentials.files[path], loaded)
	if err != nil {
		last, _ := c.credentials.last.LoadOrStore(path, loaded)
		return fmt.Sprint(last), fmt.Errorf("%s%s: %w", path, fileSuffix, err)
	}
	c.credentials.last.Store(path, text)
	return text, nil
}

// readAgain reads the file of a secret as Load does. A PostgreSQL URL that differs from loaded must be valid, and name the same database.
func readAgain(path, file, loaded string) (text string, err error) {
	l := newLoader()
	l.values[path+fileSuffix] = value{raw: file, source: 1}
	l.set(path, reflect.ValueOf(&text).Elem())
	if len(l.problems) > 0 {
		return "", errors.New(l.problems[0].Reason)
	}
	if text == loaded || !l.keys[path].isPostgresURL() {
		return text, nil
	}

	if err := CheckPostgresURL(text); err != nil {
		return "", err
	}
	if was := parsed(loaded).Database; was != "" && was != parsed(text).Database {
		return "", errors.New("names another database, which needs a restart")
	}
	return text, nil
}

// credentials returns the state for the secrets that were read.
func (l *loader) credentials() *credentials {
	c := &credentials{files: map[string]string{}}
	for path, key := range l.keys {
		file := l.values[path+fileSuffix].raw
		if !key.Secret || file == nil || !l.isFromFile(path) {
			continue
		}
		if name := fmt.Sprint(file); isRegular(name) {
			c.files[path] = name
		}
	}
	return c
}

// asArguments turns the numbers and booleans of a list into text, as in [token, --port, 5432].
// It changes the list in place. Any other value is returned as it is.
func asArguments(raw any) any {
	items, _ := raw.([]any)
	for i, item := range items {
		kind := reflect.ValueOf(item).Kind()
		isNested := kind == reflect.Map || kind == reflect.Slice
		if item != nil && !isNested {
			items[i] = fmt.Sprint(item)
		}
	}
	return raw
}

// checkPassword keeps the password or the command, whichever has the stronger source, and checks the command.
// It clears the weaker one in p. If one source gives both, that is a problem.
func (l *loader) checkPassword(p *Postgres) {
	const form = `write the program and its arguments as a list, like ["gcloud", "sql", "generate-login-token"]; no shell is used`
	l.require(p.PasswordTimeout > 0, "postgres.password_timeout", "must be longer than 0", "write 30s")

	if args := p.PasswordCommand; len(args) == 1 && strings.HasPrefix(args[0], "[") { // from a variable
		err := json.Unmarshal([]byte(args[0]), &p.PasswordCommand)
		l.require(err == nil, passwordCommand, "is not a JSON list of texts", form)
	}
	if len(p.PasswordCommand) == 0 {
		return
	}

	password, command := l.values["postgres.password"], l.values[passwordCommand]
	switch {
	case p.Password == "" || command.source > password.source:
		p.Password = ""
		_, err := exec.LookPath(p.PasswordCommand[0])
		l.require(err == nil, passwordCommand, "does not begin with a program that this user can run", form)
	case password.source > command.source:
		p.PasswordCommand = nil
	default:
		l.problem(passwordCommand, "is given together with postgres.password or postgres.password_file", "keep one of them")
	}
}

// warnOfReplacedPassword reports a URL from a flag or variable whose own password a weaker source replaces.
func (l *loader) warnOfReplacedPassword(p Postgres) {
	if bare, _ := WithoutPasswords(p.URL); bare == p.URL {
		return
	}

	var key string
	switch {
	case len(p.PasswordCommand) > 0:
		key = passwordCommand
	case p.Password != "" && p.Password != parsed(p.URL).Password:
		key = "postgres.password"
	default:
		return
	}

	const variable = "TIDEGATE_POSTGRES_PASSWORD"
	url, replacement := l.values["postgres.url"], l.values[key]
	if url.source > replacement.source {
		l.warnings = append(l.warnings, Problem{
			Key: "postgres.url", Origin: url.origin, Reason: "has a password, but " + key + " (" + replacement.origin + ") replaces it",
			Hint: "to log in with another password, pass it in " + variable + " or " + variable + "_FILE",
		})
	}
}
