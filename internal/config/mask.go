package config

import (
	"regexp"
	"strings"
)

const mask = "*****"

const hostPattern = `(?:\[[\w:.%]+\]|[\pL\w.%${}-]*)(?::\d*)?`

var (
	secretSign = regexp.MustCompile(`(?s)://.*@|(?i:password|passwd|\bpass|pwd|token)\s*[=:]|---BEGIN|^S[UAO][A-Z2-7]{50}|^eyJ[\w-]+\.`)
	// plainHead matches the beginning of a PostgreSQL URL in which the login is certain.
	plainHead  = regexp.MustCompile(`^\w+://(?:[^:@/;=\s]*(?::[^@/]*)?@)?` + hostPattern + `(?:,` + hostPattern + `)*(?:/[^@;=\s]*)?\??$`)
	commonName = regexp.MustCompile(`^(host|port|user|dbname|database|passfile|service|options|application_name|search_path|` +
		`connect_timeout|target_session_attrs|channel_binding|require_auth|ssl(mode|cert|key|rootcert|sni|negotiation)?)$`)
	natsLogin = regexp.MustCompile(`[^/,]*@`)
	// plainServer matches the address of a NATS server in which the login is certain: scheme, user or token, password, host.
	plainServer = regexp.MustCompile(`^(\s*(?i:(?:nats|tls|wss?|https?)://)?)(?:([^:/?#]*)(:[^/?#]*)?@)?(` + hostPattern + `(?:/[\w/.-]*)?\s*)$`)
)

// MaskMisplaced masks text that looks as if it holds a secret, although it was given where none belongs.
func MaskMisplaced(text string) string {
	if secretSign.MatchString(text) {
		return mask
	}
	return text
}

// Address returns the PostgreSQL URL as it may be printed, without its password.
func Address(url string) string { return maskPostgres(strings.TrimSpace(url)) }

// maskSecret masks what is secret in the value of a key: nothing, the password in an address, or the whole value.
func maskSecret(k Key, value string) string {
	isSecret := k.Secret || k.Path == passwordCommand
	switch {
	case !isSecret || value == "":
		return MaskMisplaced(value)
	case k.isPostgresURL():
		return maskPostgres(value)
	case k.Path == "nats.url":
		return maskNATS(value)
	default:
		return mask
	}
}

// maskPostgres masks the passwords in a URL or keyword string. It masks all of one that is refused, or whose password may lie elsewhere.
func maskPostgres(conn string) string {
	if _, err := parseAddress(conn); err != nil || mayMisplacePassword(conn) {
		return mask
	}

	head, settings, _ := settingsOf(conn)
	masked := urlPassword.ReplaceAllString(head, "$1:"+mask+"@")
	for _, s := range settings {
		if s.isPassword() {
			s.value = mask
		}
		masked += s.text()
	}
	return masked
}

// mayMisplacePassword reports whether a password, or a part of one, may have slipped into another part of an address.
func mayMisplacePassword(conn string) bool {
	head, settings, malformed := settingsOf(conn)
	followsPassword := urlPassword.MatchString(head)
	for _, s := range settings {
		hasStrayAt := s.name != "user" && strings.Contains(s.value, "@")
		switch {
		case s.isPassword():
			followsPassword = true
		case hasStrayAt, strings.Contains(s.value, ";"), secretSign.MatchString(s.name + "=" + s.value), followsPassword && !commonName.MatchString(s.name):
			return true
		}
	}
	return malformed != "" || head != "" && !plainHead.MatchString(head)
}

// WithoutNATSLogins removes the users, passwords and tokens from a list of NATS servers.
func WithoutNATSLogins(servers string) string { return natsLogin.ReplaceAllString(servers, "") }

// maskNATS masks passwords, and user names without a password, which NATS uses as tokens. If in doubt, it masks everything.
func maskNATS(s string) string {
	servers := strings.Split(s, ",")
	for i, server := range servers {
		m := plainServer.FindStringSubmatch(server)
		if m == nil {
			return mask
		}
		if i > 0 && strings.Contains(server, "@") && !strings.Contains(server, "://") { // the comma may be part of a password
			return mask
		}

		scheme, host := m[1], m[4]
		user, password := m[2], m[3]
		switch {
		case password != "":
			servers[i] = scheme + user + ":" + mask + "@" + host
		case user != "":
			servers[i] = scheme + mask + "@" + host
		}
	}
	return strings.Join(servers, ",")
}
