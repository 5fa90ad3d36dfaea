package config

import (
	"regexp"
	"strings"
)

var (
	// wrapping matches a URL in quotes, in a line of a .env file, or as the argument of psql.
	wrapping = regexp.MustCompile(`^(?:psql\s+|(?:export\s+)?[A-Z][A-Z0-9_]*\s*=\s*)?(?:"([\w:+]+://.*)"|'([\w:+]+://.*)'|([\w:+]+://.*))$`)
	// driverURL splits the URL of any PostgreSQL driver. As in libpq, a ? in the password does not begin the parameters.
	driverURL = regexp.MustCompile(`(?is)^(jdbc:)?(postgres|postgresql|postgis)(?:\+\w+)?(://(?:[^@/]*@)?[^?]*)(?:\?(.*))?$`)
)

// CleanURL returns a URL without the spaces, quotes or variable name that were copied with it. Other text is not changed.
func CleanURL(text string) string {
	if m := wrapping.FindStringSubmatch(strings.TrimSpace(text)); m != nil {
		return m[1] + m[2] + m[3]
	}
	return text
}

// CleanPostgresURL is CleanURL, and also converts the URLs of JDBC, SQLAlchemy and Prisma. An address that pgx can connect with
// keeps its meaning. CheckPostgresURL says whether the result is valid.
func CleanPostgresURL(conn string) string {
	m := driverURL.FindStringSubmatch(CleanURL(conn))
	if m == nil {
		return conn
	}
	isJDBC := m[1] != ""
	scheme := strings.Replace(strings.ToLower(m[2]), "postgis", "postgres", 1)
	address, query := scheme+m[3], m[4]

	var kept []string
	for pair := range strings.SplitSeq(query, "&") {
		if isJDBC {
			pair = fromJDBC(pair, strings.Contains("&"+query, "&sslmode="))
		}
		pair = fromDriver(pair)
		if pair != "" {
			kept = append(kept, pair)
		}
	}

	if len(kept) == 0 {
		return address
	}
	return address + "?" + strings.Join(kept, "&")
}

// fromJDBC converts a parameter that JDBC reads differently from libpq.
// It returns "" to drop it. hasMode is set if the URL has an sslmode, which overrides ssl.
func fromJDBC(pair string, hasMode bool) string {
	name, value, hasValue := strings.Cut(pair, "=")
	switch {
	case name == "ssl" && hasMode:
		return ""
	case pair == "ssl" || pair == "ssl=true":
		return "sslmode=verify-full"
	case hasValue:
		return name + "=" + strings.NewReplacer("+", "%20", "=", "%3D").Replace(value)
	}
	return pair
}

// fromDriver converts a parameter that only another driver knows, and that the server would refuse. It returns "" for one that
// tunes that driver, or names a default schema: the configuration names each table with its schema.
func fromDriver(pair string) string {
	name, value, _ := strings.Cut(pair, "=")
	switch name {
	case "schema", "currentSchema", "connection_limit", "pool_timeout", "socket_timeout", "pgbouncer", "statement_cache_size", "supa",
		"prepared_statement_cache_size", "prepareThreshold", "reWriteBatchedInserts", "stringtype", "tcpKeepAlive", "socketTimeout", "loginTimeout":
		return ""
	case "ApplicationName":
		return "application_name=" + value
	case "connectTimeout":
		return "connect_timeout=" + value
	case "channelBinding":
		return "channel_binding=" + value
	case "ssl":
		if value != "true" { // which pgx knows
			return "sslmode=" + strings.Replace(value, "false", "disable", 1)
		}
	}
	return pair
}

// cleanValue returns the value of a key as the documentation writes it.
func cleanValue(k Key, text string) string {
	switch {
	case k.isPostgresURL():
		return CleanPostgresURL(text)
	case k.Path == "nats.url", k.Path == "monitor.notify_url", k.Path == "monitor.ping_url":
		return CleanURL(text)
	case k.Path == "log.level" && strings.EqualFold(strings.TrimSpace(text), "warning"):
		return "warn"
	}
	for _, allowed := range k.Values {
		if strings.EqualFold(strings.TrimSpace(text), allowed) {
			return allowed
		}
	}
	return text
}

func (k Key) isPostgresURL() bool {
	return strings.HasPrefix(k.Path, "postgres.") && strings.HasSuffix(k.Path, "url")
}
