package config

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const hostPattern = `(?:\[[\w:.%]+\]|[\pL\w.%${}-]*)(?::\d*)?`

var (
	// urlParts matches user, password, hosts, database and parameters where libpq finds them, which net/url does not always.
	urlParts    = regexp.MustCompile(`(?s)^postgres(?:ql)?://(?:([^:@/]*)(?::([^@/]*))?@)?([^/?]*)(?:/([^?]*))?(?:\?(.*))?$`)
	hostList    = regexp.MustCompile(`^` + hostPattern + `(?:,` + hostPattern + `)*$`)
	queryPart   = regexp.MustCompile(`^([\w.%]+)=([^&=]*)(?:&|$)`)
	keywordPart = regexp.MustCompile(`(?s)^[\s\v]*([\w.]+)[\s\v]*=[\s\v]*('(?:[^'\\]|\\.)*'|(?:[^\s\v'\\]|\\.)(?:[^\s\v\\]|\\.)*|$)`)
	commonName  = regexp.MustCompile(`^(host|port|user|dbname|database|passfile|service|options|application_name|search_path|` +
		`connect_timeout|target_session_attrs|channel_binding|require_auth|ssl(mode|cert|key|rootcert|sni|negotiation)?)$`)
)

// part is a setting in a PostgreSQL address. Its value is as written, with quotes and escapes.
type part struct {
	name, value       string
	start, valueStart int // byte offsets in the address: 0 and 5 for host=db
}

func (p part) isPassword() bool { return p.name == "password" || p.name == "sslpassword" }

// end returns the byte offset after the value.
func (p part) end() int { return p.valueStart + len(p.value) }

// namesTarget reports whether the value names the server, the user or the database.
func (p part) namesTarget() bool {
	return slices.Contains([]string{"host", "user", "dbname", "database"}, p.name)
}

// hasEndOfLogin reports whether a part of a URL holds the rest of a password whose @ or / is not escaped.
func (p part) hasEndOfLogin() bool {
	switch p.name {
	case "host":
		return matches(`^[^/]*@`, p.value)
	case "dbname":
		return matches(`@.*[/:]`, p.value)
	}
	return false
}

// WithoutPasswords removes the passwords from an address that CheckPostgresURL accepts, and reports whether there were any.
// It also drops an end that cannot be parsed, and applies CleanPostgresURL. So rest can differ from conn although found is false.
func WithoutPasswords(conn string) (rest string, found bool) {
	parts, complete := splitAddress(conn)
	if n := len(parts); !complete && n > 0 { // what follows may be a password
		conn = conn[:parts[n-1].end()]
	}
	for _, p := range slices.Backward(parts) {
		if p.isPassword() {
			conn = conn[:p.start] + conn[p.end():]
			found = true
		}
	}
	return CleanPostgresURL(strings.TrimSpace(conn)), found
}

var natsLogin = regexp.MustCompile(`[^/,]*@`)

// WithoutNATSLogins removes the users, passwords and tokens from a list of NATS servers.
func WithoutNATSLogins(servers string) string { return natsLogin.ReplaceAllString(servers, "") }

// splitAddress returns the settings of a URL or keyword string in their order, and whether all of the text is well-formed.
// If it is not, the settings up to the malformed one are still returned. A URL always has a part host, which may be empty or a list, and includes
// the ports.
func splitAddress(conn string) (parts []part, complete bool) {
	m := urlParts.FindStringSubmatchIndex(conn)
	if m == nil {
		return splitSettings(conn, 0, keywordPart)
	}

	// Group n of urlParts lies from m[2n] to m[2n+1]. A part begins at the separator before its value, such as the colon of the password.
	for i, name := range []string{"user", "password", "host", "dbname"} {
		if at, end := m[2*i+2], m[2*i+3]; at >= 0 {
			parts = append(parts, part{name: name, value: conn[at:end], start: at - 1, valueStart: at})
		}
	}

	hosts, queryAt := conn[m[6]:m[7]], m[10]
	if queryAt < 0 {
		return parts, hostList.MatchString(hosts)
	}
	parameters, complete := splitSettings(conn, queryAt, queryPart)
	return append(parts, parameters...), complete && hostList.MatchString(hosts)
}

// splitSettings returns the settings from the byte offset start on, and whether they reach the end. form matches a name and its value.
func splitSettings(conn string, start int, form *regexp.Regexp) (parts []part, complete bool) {
	for strings.TrimSpace(conn[start:]) != "" {
		rest := conn[start:]
		m := form.FindStringSubmatchIndex(rest)
		if m == nil {
			return parts, false
		}
		name, err := url.PathUnescape(rest[m[2]:m[3]])
		if err != nil {
			return parts, false
		}
		parts = append(parts, part{name: name, value: rest[m[4]:m[5]], start: start, valueStart: start + m[4]})
		start += m[1]
	}
	return parts, true
}
