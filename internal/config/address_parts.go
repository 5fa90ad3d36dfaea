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

// part is a setting in a PostgreSQL address. It begins at the byte offset start, and its value, which is as written, at at.
type part struct {
	name, value string
	start, at   int
}

func (p part) isPassword() bool { return p.name == "password" || p.name == "sslpassword" }

// WithoutPasswords removes the passwords from an address that CheckPostgresURL accepts, and reports whether there were any.
func WithoutPasswords(conn string) (rest string, found bool) {
	parts, complete := splitAddress(conn)
	if n := len(parts); !complete && n > 0 { // what follows may be a password
		conn = conn[:parts[n-1].at+len(parts[n-1].value)]
	}
	for _, p := range slices.Backward(parts) {
		if p.isPassword() {
			conn, found = conn[:p.start]+conn[p.at+len(p.value):], true
		}
	}
	return CleanPostgresURL(strings.TrimSpace(conn)), found
}

// splitAddress returns the settings of a URL or keyword string in their order, and whether all of the text is well-formed.
func splitAddress(conn string) (parts []part, complete bool) {
	next, at, complete := keywordPart, 0, true
	if m := urlParts.FindStringSubmatchIndex(conn); m != nil {
		for i, name := range []string{"user", "password", "host", "dbname"} {
			if start, end := m[2*i+2], m[2*i+3]; start >= 0 {
				parts = append(parts, part{name, conn[start:end], start - 1, start})
			}
		}
		next, at, complete = queryPart, m[10], hostList.MatchString(conn[m[6]:m[7]])
	}
	for at >= 0 && strings.TrimSpace(conn[at:]) != "" {
		m := next.FindStringSubmatchIndex(conn[at:])
		if m == nil {
			return parts, false
		}
		name, err := url.PathUnescape(conn[at+m[2] : at+m[3]])
		if err != nil {
			return parts, false
		}
		parts = append(parts, part{name, conn[at+m[4] : at+m[5]], at, at + m[4]})
		at += m[1]
	}
	return parts, complete
}
