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
// The form and the TLS files are checked first, because pgx would misread the one and reads the others without a limit. The error continues a
// sentence that begins with the name of the key or flag.
func CheckPostgresURL(conn string) error {
	if err := checkForm(conn); err != nil {
		return err
	}
	if err := checkTLSFiles(conn); err != nil {
		return err
	}

	showDetails := maskPostgres(conn) != mask
	c, err := pgconn.ParseConfig(conn)
	if err != nil {
		return explainParseError(err, showDetails)
	}
	if _, complete := splitAddress(conn); !complete && !urlParts.MatchString(conn) { // pgx takes any text before a = for a name
		return errors.New("has text that is no setting: remove quotes or a prefix around it, and put a value with spaces in single quotes")
	}
	return checkTLS(c, showDetails)
}

// explainParseError returns why pgx cannot read an address, without the address.
// It clears the address in err itself. Without showDetails it keeps only the text before the first colon or parenthesis, because the rest may
// quote a password.
func explainParseError(err error, showDetails bool) error {
	if parse, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		parse.ConnString = ""
	}
	text := strings.TrimPrefix(err.Error(), "cannot parse ``: ")
	text = strings.ReplaceAll(text, "failed to ", "cannot ")
	if showDetails {
		return fmt.Errorf("cannot be read: %s", shorten(text))
	}
	summary := text[:strings.IndexAny(text+":", ":(")]
	return fmt.Errorf("cannot be read: %s; %s", strings.TrimSpace(summary), escapeAdvice)
}

const escapeAdvice = "special characters in a password need percent-encoding in a URL (%40 for @, %2F for /), and single quotes after password="

var (
	semicolons = regexp.MustCompile(`(?i);\s*(host|server|port|database|dbname|user|user ?name|user ?id|uid|password|pwd|ssl ?mode)\s*=`)
	anyScheme  = regexp.MustCompile(`^\W*[\w:+]+://|^jdbc:`)
	// anyDriversName matches settings of other drivers, and libpq's in upper or lower case.
	anyDriversName = regexp.MustCompile(`(?i)^(host|server|port|dbname|database|user|username|uid|password|pass|passwd|pwd|sslmode|` +
		`sslaccept|sslidentity|sslfactory|targetServerType|PG(HOST|PORT|DATABASE|USER|PASSWORD|SSLMODE))$`)
)

var errSemicolons = errors.New("has settings separated by semicolons, as for .NET (Npgsql) or ODBC, which is not supported")

// checkForm refuses what pgx would misread. Parts of a password could become the host, user or database, which error messages show.
func checkForm(conn string) error {
	parts, complete := splitAddress(conn)
	isURL := urlParts.MatchString(conn)
	if !isURL && isMeantAsURL(conn, parts) {
		return errors.New("does not begin with postgres:// or postgresql://")
	}
	if !complete && semicolons.MatchString(conn) {
		return errSemicolons
	}

	for _, p := range parts {
		if p.isPassword() { // it may contain anything
			continue
		}

		// pgx reads "Host=a;Port=1" as one setting. Free text, as in application_name, may rightly contain semicolons if other settings stand beside it.
		beginsSemicolonList := p.namesTarget() || anyDriversName.MatchString(p.name) || len(parts) == 1
		isOfOtherDriver := anyDriversName.MatchString(p.name) && !commonName.MatchString(p.name) // pgx would send it to the server, which refuses it
		switch {
		case beginsSemicolonList && semicolons.MatchString(p.value):
			return errSemicolons
		case isOfOtherDriver:
			return fmt.Errorf("has the setting %s, which PostgreSQL does not know: its names are host, port, dbname, user, password and sslmode", p.name)
		case p.namesTarget() && strings.Contains(strings.ToLower(p.value), "password="):
			return fmt.Errorf("has the password inside its %s: a value or separator before it is missing", p.name)
		case isURL && p.namesTarget() && strings.ContainsAny(p.value, "\r\n"):
			return errors.New("has more than one line")
		case isURL && p.hasEndOfLogin():
			return errors.New("has an @ after the login: " + escapeAdvice)
		}
	}
	return nil
}

// isMeantAsURL reports whether conn begins with any scheme, or with a setting whose value is a URL, as in url=postgres://….
func isMeantAsURL(conn string, parts []part) bool {
	if anyScheme.MatchString(conn) {
		return true
	}
	if len(parts) == 0 || parts[0].isPassword() {
		return false
	}
	return driverURL.MatchString(CleanURL(parts[0].value))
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

// TLSFile returns the file that a setting such as sslcert names, or "". The last setting in conn overrides the PG* variable.
func TLSFile(conn, name string) string {
	file := os.Getenv("PG" + strings.ToUpper(name))
	parts, _ := splitAddress(conn)
	for _, p := range parts {
		if p.name == name {
			file, _ = url.PathUnescape(strings.Trim(p.value, "'")) // pgx reports a name that is malformed
		}
	}
	return file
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
