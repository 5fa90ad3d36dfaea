package config

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgresForm is the hint for an address that CheckPostgresURL refuses.
const PostgresForm = "write it like postgres://user@host:5432/database?sslmode=verify-full, or with sslmode=disable on a network that you trust"

// CheckPostgresURL returns what is wrong with a URL or keyword string, after PG* variables and the service file are applied. If
// it is not certain which part is the password, details that may contain it are left out.
func CheckPostgresURL(conn string) error {
	c, err := pgconn.ParseConfig(conn)
	if err == nil {
		return checkTLS(c)
	}
	text := err.Error()
	if _, after, found := strings.Cut(text, "`: "); found {
		text = after
	}
	if maskPostgres(conn) == mask {
		text, _, _ = strings.Cut(text, " (")
	}
	if u, parseErr := url.Parse(conn); parseErr == nil {
		if password, _ := u.User.Password(); password != "" {
			text = strings.ReplaceAll(text, password, mask)
		}
	}
	return fmt.Errorf("cannot be read: %s", shorten(strings.ReplaceAll(text, "failed to ", "cannot ")))
}

// checkTLS refuses a connection to another machine that is tried both with and without TLS. An attacker in between could refuse
// TLS and ask for the password in clear text.
func checkTLS(c *pgconn.Config) error {
	encrypted := map[string]bool{}
	for _, try := range append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...) {
		at := fmt.Sprint(try.Host, ":", try.Port)
		isLocal := try.Host == "localhost" || net.ParseIP(try.Host).IsLoopback() // a Unix socket is never tried with TLS
		if before, tried := encrypted[at]; tried && before != (try.TLSConfig != nil) && !isLocal {
			return fmt.Errorf("allows an unencrypted connection to %s: sslmode is missing, prefer or allow", try.Host)
		}
		encrypted[at] = try.TLSConfig != nil
	}
	return nil
}

const mask = "*****"

// Address returns the PostgreSQL URL as it may be printed, without its password.
func Address(url string) string { return maskPostgres(strings.TrimSpace(url)) }

// maskSecret masks what is secret in the value of a key: nothing, the password in an address, or the whole value.
func maskSecret(k Key, value string) string {
	switch {
	case value != "" && (k.Path == "postgres.password" || k.Path == passwordCommand):
		return mask
	case !k.Secret || value == "":
		return value
	case strings.HasPrefix(k.Path, "postgres."):
		return maskPostgres(value)
	case k.Path == "nats.url":
		return maskNATS(value)
	default:
		return mask
	}
}

// maskPostgres masks the passwords in a PostgreSQL URL or keyword string. A URL that it cannot parse is masked completely.
func maskPostgres(s string) string {
	if !strings.Contains(s, "://") {
		return keywordPassword().ReplaceAllString(s, "${1}"+mask)
	}
	u, err := url.Parse(s)
	if err != nil || (u.User == nil && strings.Contains(s, "@")) {
		return mask
	}
	query := u.Query()
	for _, name := range []string{"password", "sslpassword"} {
		if query.Has(name) {
			query.Set(name, mask)
			u.RawQuery = query.Encode()
		}
	}
	return maskPassword(u)
}

// keywordPassword matches the passwords in a keyword string, quoted or not.
func keywordPassword() *regexp.Regexp {
	return regexp.MustCompile(`((?:ssl)?password\s*=\s*)('(?:[^'\\]|\\.)*'?|(?:[^\s'\\]|\\.)(?:[^\s\\]|\\.)*)`)
}

// maskNATS masks passwords, and user names without a password, which NATS uses as tokens.
func maskNATS(s string) string {
	servers := strings.Split(s, ",")
	for i, server := range servers {
		at := strings.LastIndex(server, "@")
		if at < 0 {
			continue
		}
		u, err := url.Parse(strings.TrimSpace(server))
		if err != nil || u.User == nil {
			servers[i] = mask + server[at:]
			continue
		}
		if _, has := u.User.Password(); !has {
			u.User = url.User(mask)
		}
		servers[i] = maskPassword(u)
	}
	return strings.Join(servers, ",")
}

func maskPassword(u *url.URL) string {
	if _, has := u.User.Password(); has {
		u.User = url.UserPassword(u.User.Username(), mask)
	}
	return strings.ReplaceAll(u.String(), url.QueryEscape(mask), mask)
}
