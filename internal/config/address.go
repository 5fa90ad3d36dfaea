package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgresForm is the hint for an address that CheckPostgresURL refuses.
const PostgresForm = "write it like postgres://user@host:5432/database?sslmode=verify-full, or with sslmode=disable on a network that you trust"

// CheckPostgresURL returns what is wrong with a URL or keyword string, after PG* variables and the service file are applied. If
// it is not certain which part is the password, details that may contain it are left out.
func CheckPostgresURL(conn string) error {
	if err := checkForm(conn); err != nil {
		return err
	}
	if err := checkTLSFiles(conn); err != nil {
		return err
	}
	c, err := pgconn.ParseConfig(conn)
	if err == nil {
		if _, complete := splitAddress(conn); !complete && !urlParts.MatchString(conn) { // pgx takes any text before a = for a name
			return errors.New("has text that is no setting: remove quotes or a prefix around it, and put a value with spaces in single quotes")
		}
		return checkTLS(c, maskPostgres(conn) != mask)
	}
	if parse, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		parse.ConnString = ""
	}
	text := strings.TrimPrefix(err.Error(), "cannot parse ``: ")
	if maskPostgres(conn) == mask {
		text = text[:strings.IndexAny(text+":", ":(")]
		return fmt.Errorf("cannot be read: %s; %s", strings.TrimSpace(strings.ReplaceAll(text, "failed to ", "cannot ")), escapeAdvice)
	}
	return fmt.Errorf("cannot be read: %s", shorten(strings.ReplaceAll(text, "failed to ", "cannot ")))
}

const escapeAdvice = "special characters in a password need percent-encoding in a URL (%40 for @, %2F for /), and single quotes after password="

var (
	semicolons = regexp.MustCompile(`(?i);\s*(host|server|port|database|dbname|user|user ?name|user ?id|uid|password|pwd|ssl ?mode)\s*=`)
	anyScheme  = regexp.MustCompile(`^\W*[\w:+]+://|^jdbc:`)
	// foreignName matches settings of other drivers, and libpq's in any case. pgx would send them to the server, which refuses them.
	foreignName = regexp.MustCompile(`(?i)^(host|server|port|dbname|database|user|username|uid|password|pass|passwd|pwd|sslmode|` +
		`sslaccept|sslidentity|sslfactory|targetServerType|PG(HOST|PORT|DATABASE|USER|PASSWORD|SSLMODE))$`)
)

// checkForm refuses what pgx would misread. Parts of a password would become names, which error messages show.
func checkForm(conn string) error {
	parts, complete := splitAddress(conn)
	isURL := urlParts.MatchString(conn)
	errSemicolons := errors.New("has settings separated by semicolons, as for .NET (Npgsql) or ODBC, which is not supported")
	switch {
	case !isURL && (anyScheme.MatchString(conn) || len(parts) > 0 && !parts[0].isPassword() && driverURL.MatchString(CleanURL(parts[0].value))):
		return errors.New("does not begin with postgres:// or postgresql://")
	case !complete && semicolons.MatchString(conn):
		return errSemicolons
	}
	for _, p := range parts {
		isName := p.name == "host" || p.name == "user" || p.name == "dbname" || p.name == "database"
		switch {
		case p.isPassword():
		case semicolons.MatchString(p.value) && (isName || foreignName.MatchString(p.name) || len(parts) == 1):
			return errSemicolons
		case foreignName.MatchString(p.name) && !commonName.MatchString(p.name):
			return fmt.Errorf("has the setting %s, which PostgreSQL does not know: its names are host, port, dbname, user, password and sslmode", p.name)
		case isName && strings.Contains(strings.ToLower(p.value), "password="):
			return fmt.Errorf("has the password inside its %s: a value or separator before it is missing", p.name)
		case isURL && isName && strings.ContainsAny(p.value, "\r\n"):
			return errors.New("has more than one line")
		case isURL && (p.name == "host" && matches(`^[^/]*@`, p.value) || p.name == "dbname" && matches(`@.*[/:]`, p.value)):
			return errors.New("has an @ after the login: " + escapeAdvice)
		}
	}
	return nil
}

// checkTLSFiles refuses a certificate or key file that is too large, before pgx reads all of it. It refuses a pipe too, because pgx
// reads these files many times, and would wait for a writer.
func checkTLSFiles(conn string) error {
	parts, _ := splitAddress(conn)
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey"} {
		file := os.Getenv("PG" + strings.ToUpper(name))
		for _, p := range parts {
			if p.name == name {
				file, _ = url.PathUnescape(strings.Trim(p.value, "'")) // pgx reports a name that is malformed
			}
		}
		if isPipe(file) {
			return fmt.Errorf("cannot be used: the file of %s is a pipe, and each connection must read it again", name)
		}
		if err := checkFile(file); errors.Is(err, errTooLarge) {
			return fmt.Errorf("cannot be used: the file of %s: %s", name, reason(err))
		}
	}
	return nil
}

// checkTLS refuses a connection to another machine that is tried both with and without TLS. An attacker in between could refuse
// TLS and ask for the password in clear text.
func checkTLS(c *pgconn.Config, nameHost bool) error {
	encrypted := map[string]bool{}
	for _, try := range append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...) {
		at := fmt.Sprint(try.Host, ":", try.Port)
		isLocal := try.Host == "localhost" || net.ParseIP(try.Host).IsLoopback() // a Unix socket is never tried with TLS
		if before, tried := encrypted[at]; tried && before != (try.TLSConfig != nil) && !isLocal {
			if !nameHost {
				try.Host = mask
			}
			return fmt.Errorf("allows an unencrypted connection to %s: sslmode is missing, prefer or allow", try.Host)
		}
		encrypted[at] = try.TLSConfig != nil
	}
	return nil
}
