package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

// PostgresForm is the hint for an address that CheckPostgresURL refuses.
const PostgresForm = "write it like postgres://user@host:5432/database?sslmode=verify-full, or with sslmode=disable on a network that you trust"

const escapeAdvice = "special characters in a password need percent-encoding in a URL (%40 for @, %2F for /), and single quotes after password="

var (
	semicolons = regexp.MustCompile(`(?i);\s*(host|server|port|database|dbname|user|user ?name|user ?id|uid|password|pwd|ssl ?mode)\s*=`)
	anyScheme  = regexp.MustCompile(`^\W*[\w:+]+://|^jdbc:`)
	// anyDriversName matches settings of other drivers, and libpq's in upper or lower case.
	anyDriversName = regexp.MustCompile(`(?i)^(host|server|port|dbname|database|user|username|uid|password|pass|passwd|pwd|sslmode|` +
		`sslaccept|sslidentity|sslfactory|targetServerType|PG(HOST|PORT|DATABASE|USER|PASSWORD|SSLMODE))$`)
)

var errSemicolons = errors.New("has settings separated by semicolons, as for .NET (Npgsql) or ODBC, which is not supported")

// CheckPostgresURL returns what is wrong with a URL or keyword string, after PG* variables and the service file are applied.
// Details that may contain a password are left out. The error continues a sentence that begins with the name of the key or flag.
func CheckPostgresURL(conn string) error {
	c, err := parseAddress(conn)
	if err != nil {
		return err
	}
	return checkTLS(c, !mayMisplacePassword(conn))
}

// parseAddress is pgconn.ParseConfig, but refuses what that would misread. Parts of a password could become the host, user or
// database, which error messages show.
func parseAddress(conn string) (*pgconn.Config, error) {
	if err := cmp.Or(checkForm(conn), checkTLSFiles(conn)); err != nil {
		return nil, err
	}
	c, err := pgconn.ParseConfig(conn)
	if err != nil {
		return nil, explainParseError(conn, err)
	}

	head, _, malformed := settingsOf(conn)
	isURL := head != ""
	if !isURL && malformed != "" { // pgconn takes any text before a = for a name
		return nil, errors.New("has text that is no setting: remove quotes or a prefix around it, and put a value with spaces in single quotes")
	}
	for _, name := range slices.Sorted(maps.Keys(c.RuntimeParams)) {
		if anyDriversName.MatchString(name) { // pgconn would send it to the server, which refuses it
			return nil, fmt.Errorf("has the setting %s, which PostgreSQL does not know: its names are host, port, dbname, user, password and sslmode", name)
		}
	}
	return c, checkTarget(c, isURL)
}

// checkForm refuses the forms of other drivers, and a URL with further lines, one of which may be the password.
func checkForm(conn string) error {
	head, settings, malformed := settingsOf(conn)
	isURL := head != ""
	beginsWithURL := len(settings) > 0 && !settings[0].isPassword() && driverURL.MatchString(CleanURL(settings[0].value)) // as in url=postgres://…
	hasSemicolons := func(s setting) bool {
		isFreeText := len(settings) > 1 && (s.name == "application_name" || s.name == "options")
		return !s.isPassword() && !isFreeText && semicolons.MatchString(s.value)
	}

	switch {
	case !isURL && (anyScheme.MatchString(conn) || beginsWithURL):
		return errors.New("does not begin with postgres:// or postgresql://")
	case slices.ContainsFunc(settings, hasSemicolons), malformed != "" && semicolons.MatchString(conn):
		return errSemicolons
	case isURL && strings.ContainsAny(conn, "\r\n"):
		return errors.New("has more than one line")
	}
	return nil
}

// explainParseError returns why pgconn cannot read an address, without the address. It clears the address in err itself.
// If the rest may quote a password, it keeps only the text before the first colon or parenthesis.
func explainParseError(conn string, err error) error {
	if parse, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		parse.ConnString = ""
	}
	text := strings.TrimPrefix(err.Error(), "cannot parse ``: ")
	text = strings.ReplaceAll(text, "failed to ", "cannot ")

	if !mayMisplacePassword(conn) {
		return fmt.Errorf("cannot be read: %s", short.Line(text, 200))
	}
	summary := text[:strings.IndexAny(text+":", ":(")]
	return fmt.Errorf("cannot be read: %s; %s", strings.TrimSpace(summary), escapeAdvice)
}

// checkTarget refuses a host, user or database into which other parts of the address have slipped.
func checkTarget(c *pgconn.Config, isURL bool) error {
	fields := [][2]string{{"user", c.User}, {"dbname", c.Database}, {"host", c.Host}}
	for _, other := range c.Fallbacks {
		fields = append(fields, [2]string{"host", other.Host})
	}

	for _, field := range fields {
		switch name, value := field[0], field[1]; {
		case semicolons.MatchString(value):
			return errSemicolons
		case strings.Contains(strings.ToLower(value), "password="):
			return fmt.Errorf("has the password inside its %s: a value or separator before it is missing", name)
		case isURL && name == "host" && matches(`^[^/]*@`, value), isURL && name == "dbname" && matches(`@.*[/:]`, value):
			return errors.New("has an @ after the login: " + escapeAdvice)
		}
	}
	return nil
}

// checkTLSFiles refuses a certificate or key file that is too large, before pgx reads all of it. It refuses a pipe too, because pgx
// reads these files many times, and would wait for a writer.
// Other faults, such as a missing file, are left to pgx.
func checkTLSFiles(conn string) error {
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey"} {
		file := TLSFile(conn, name)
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
// TLS and ask for the password in clear text. Unless nameHost is set, the error masks the host, which may be a part of a password.
func checkTLS(c *pgconn.Config, nameHost bool) error {
	first := &pgconn.FallbackConfig{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}
	encrypted := map[string]bool{} // by host and port
	for _, try := range append([]*pgconn.FallbackConfig{first}, c.Fallbacks...) {
		if try.Host == "localhost" || net.ParseIP(try.Host).IsLoopback() { // a Unix socket is never tried with TLS
			continue
		}

		at := fmt.Sprint(try.Host, ":", try.Port)
		hasTLS := try.TLSConfig != nil
		if hadTLS, tried := encrypted[at]; tried && hadTLS != hasTLS {
			host := mask
			if nameHost {
				host = try.Host
			}
			return fmt.Errorf("allows an unencrypted connection to %s: sslmode is missing, prefer or allow", host)
		}
		encrypted[at] = hasTLS
	}
	return nil
}
